/**
 * Serves the S3 API with several threads. Each thread listens with its own socket on the same address, and the kernel
 * distributes the connections. A thread that ends unexpectedly is replaced.
 */
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import { type Address, type Certificate, type HttpServer, reserveAddress } from '../../api/s3/http/http-server.ts';
import type { S3Audit } from '../../api/s3/http/request-audit.ts';
import type { S3Log } from '../../api/s3/http/request-record.ts';
import { defaultS3Limits, minHeldBytes, type S3Limits } from '../../api/s3/limits.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { AuditLog } from '../../base/observe/audit.ts';
import type { AuditGate } from '../../base/observe/audit-gate.ts';
import type { Log } from '../../base/observe/log.ts';
import { threadTime } from '../../base/teams/thread-time.ts';
import type { BlockThreads } from '../../store/rpc/blocks/block-threads.ts';
import type { Services } from '../services.ts';
import {
  deserializeRecord,
  type S3Settings,
  type ServedAccount,
  type ThreadCommand,
  type ThreadData,
  type ThreadReport,
  type ThreadTask,
} from '../start-on-store.ts';
import { deserializeError, Outbox, receiveAll } from './messages.ts';
import { type StoreServer, serveStore } from './serve-store.ts';

export type DataThreadsOptions = {
  readonly settings: S3Settings;
  readonly threads: number;
  readonly services: Services;
  /** Gets each thread for as long as it runs, for the block connections to other nodes or members. */
  readonly blockThreads?: BlockThreads | undefined;
  readonly listen: Address;
  readonly clock: Clock;
  readonly record: S3Log;
  readonly audit?: (S3Audit & { readonly gate: AuditGate }) | undefined;
  readonly log: Log;
  /** The total limits, which are divided among the threads. */
  readonly limits?: Partial<S3Limits>;
  /** The number of requests in all threads that wait for memory. */
  readonly waiting: () => number;
  readonly isReady?: () => boolean;
  /** Called when a thread has ended unexpectedly. */
  readonly onFailure?: () => void;
};

/** A thread that ended sooner than this will probably fail again, so its replacement is delayed. */
const minLifetimeMs = 10_000;
const restartDelayMs = 1_000;
/** How often the threads are updated with the number of waiting requests. */
const waitingEveryMs = 50;
/** Additional time for the threads to report that they have stopped. */
const reportTimeoutMs = 2_000;

export async function startDataThreads(options: DataThreadsOptions): Promise<DataThreads> {
  await using reserved = await reserveAddress(options.listen);
  const server = new DataThreads(options, reserved.address);
  try {
    await server.open();
  } catch (error) {
    await server.abort();
    throw error;
  }
  return server;
}

export class DataThreads implements HttpServer {
  readonly address: Address;
  readonly #options: DataThreadsOptions;
  readonly #waiting = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  readonly #notReady = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  /** The threads that have not ended. */
  readonly threads = new Set<DataThread>();
  readonly #stopping = new AbortController();
  readonly #backgroundTasks: Promise<void>[] = [];
  #serving = 0;
  #certificate: Certificate | undefined;
  #account: ServedAccount | undefined;

  constructor(options: DataThreadsOptions, address: Address) {
    this.#options = options;
    this.#certificate = options.settings.tls;
    this.address = address;
  }

  /** The number of listening threads. */
  get serving(): number {
    return this.#serving;
  }

  async open(): Promise<void> {
    const threads = Array.from({ length: this.#options.threads }, () => this.#start());
    await Promise.all(threads.map((thread) => thread.listening));
    this.#backgroundTasks.push(...threads.map((thread) => this.#supervise(thread)), this.#publishWaiting());
  }

  setCertificate(certificate: Certificate): void {
    this.#certificate = certificate;
    for (const thread of this.threads) thread.setCertificate(certificate);
  }

  setAccount(account: ServedAccount): void {
    this.#account = account;
    for (const thread of this.threads) thread.setAccount(account);
  }

  async drain(deadlineMs: number): Promise<void> {
    this.#stopping.abort();
    const { clock } = this.#options;
    const cancel = new AbortController();
    const tooLate = clock.sleep(deadlineMs + reportTimeoutMs, cancel).catch(() => undefined);
    const drained = Promise.all([...this.threads].map((thread) => thread.drain(deadlineMs)));
    await Promise.race([drained, tooLate]);
    cancel.abort();
    await this.abort();
  }

  async abort(): Promise<void> {
    this.#stopping.abort();
    await Promise.all([...this.threads].map((thread) => thread.stop()));
    await Promise.all(this.#backgroundTasks);
  }

  #start(): DataThread {
    const { services, record, audit, threads, settings } = this.#options;
    const limits = divideLimits({ ...defaultS3Limits, ...this.#options.limits }, threads);
    const shared = { waiting: this.#waiting.buffer, notReady: this.#notReady.buffer };
    const task = { ...settings, ...this.#account, tls: this.#certificate, limits, ...shared, listen: this.address };
    const thread = new DataThread(task, { services, audit, log: record });
    this.threads.add(thread);
    void thread.ended.then(() => this.threads.delete(thread));
    void this.#useWhileRunning(thread);
    return thread;
  }

  async #useWhileRunning(thread: DataThread): Promise<void> {
    try {
      await thread.listening;
    } catch {
      return; // the caller of #start gets the error
    }
    this.#serving += 1;
    const onExit = this.#options.blockThreads?.add(thread.blockPort);
    await thread.gone;
    onExit?.();
    this.#serving -= 1;
  }

  /** Replaces the thread whenever it ends, until the server stops. */
  async #supervise(first: DataThread): Promise<void> {
    const { clock, log } = this.#options;
    for (let thread = first; ; thread = this.#start()) {
      const startedAtMs = clock.monotonicMs();
      const error = await thread.gone;
      if (this.#isStopping) return;
      this.#options.onFailure?.();
      log.error('A data thread ended unexpectedly. Its connections were closed, and a new thread replaces it.', {
        error,
      });
      if (clock.monotonicMs() - startedAtMs < minLifetimeMs) await this.#sleep(restartDelayMs);
      if (this.#isStopping) return;
    }
  }

  /** Regularly publishes the readiness, and each thread's share of the requests that wait for memory. */
  async #publishWaiting(): Promise<void> {
    const { threads, waiting, isReady } = this.#options;
    while (!this.#isStopping) {
      Atomics.store(this.#waiting, 0, Math.floor(waiting() / threads));
      Atomics.store(this.#notReady, 0, Number(isReady?.() === false));
      await this.#sleep(waitingEveryMs);
    }
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  async #sleep(ms: number): Promise<void> {
    try {
      await this.#options.clock.sleep(ms, { signal: this.#stopping.signal });
    } catch (error) {
      // A CopysetError only means that the sleep was aborted because the server is stopping.
      if (!(error instanceof CopysetError)) throw error;
    }
  }
}

/** Controls one data thread. When the thread ends for any reason, everything that it used in the store is released. */
export class DataThread {
  /** The port at which the thread serves block connections. */
  readonly blockPort: MessagePort;
  readonly #log: S3Log;
  readonly #audit: AuditLog | undefined;
  readonly #port: MessagePort;
  readonly #calls: StoreServer;
  readonly #worker: Worker;
  readonly #commands: Outbox<ThreadCommand>;
  readonly #listening = Promise.withResolvers<void>();
  readonly #drained = Promise.withResolvers<void>();
  readonly #gone = Promise.withResolvers<CopysetError>();
  readonly #ended = Promise.withResolvers<void>();
  #failure = new CopysetError('closed', 'a data thread ended');

  constructor(
    task: ThreadTask,
    { services, audit, log }: Pick<DataThreadsOptions, 'services' | 'audit'> & { readonly log: S3Log },
  ) {
    const { port1, port2 } = new MessageChannel();
    const { port1: blockPort, port2: blocks } = new MessageChannel();
    this.blockPort = blockPort;
    const workerData: ThreadData = { ...task, store: port2, blocks, auditsWrites: audit?.includesWrites === true };
    this.#audit = audit?.log;
    this.#log = log;
    this.#port = port1;
    this.#calls = serveStore(services, port1);
    this.#worker = new Worker(new URL('./thread-main.ts', import.meta.url), {
      workerData,
      transferList: [port2, blocks],
    });
    this.#commands = new Outbox(this.#worker);
    const stopWatching = audit?.gate.watch((queue, isFull) => this.#commands.add({ kind: 'auditGate', queue, isFull }));
    void this.gone.then(stopWatching);
    receiveAll<ThreadReport>(this.#worker, (report) => this.#take(report));
    this.#worker.on('error', (cause) => {
      this.#failure = new CopysetError('bug', 'a data thread failed', { cause });
    });
    this.#worker.on('exit', () => void this.#onExit());
    this.#listening.promise.catch(() => undefined); // callers of `listening` get the error
  }

  /** Rejects if the thread cannot listen. */
  get listening(): Promise<void> {
    return this.#listening.promise;
  }

  /** Resolves with the reason when the thread has ended. */
  get gone(): Promise<CopysetError> {
    return this.#gone.promise;
  }

  /** Resolves when the thread has ended and everything it used is released. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** The number of pieces that the thread has not released yet. */
  get lentPieces(): number {
    return this.#calls.lentPieces;
  }

  setCertificate(certificate: Certificate): void {
    this.#commands.add({ kind: 'certificate', certificate });
  }

  setAccount(account: ServedAccount): void {
    this.#commands.add({ kind: 'account', account });
  }

  /** Stops accepting connections and completes running requests. */
  async drain(deadlineMs: number): Promise<void> {
    this.#commands.add({ kind: 'drain', deadlineMs });
    await Promise.race([this.#drained.promise, this.#gone.promise]);
  }

  /**
   * Terminates the thread without draining it. If the thread is still starting, this waits until it has started,
   * because terminating a thread that is loading native code would abort the process.
   */
  async stop(): Promise<void> {
    await this.#listening.promise.catch(() => undefined);
    await this.#worker.terminate();
    await this.#ended.promise;
  }

  #take(report: ThreadReport): void {
    switch (report.kind) {
      case 'listening':
        this.#listening.resolve();
        break;
      case 'failed':
        this.#failure = deserializeError(report.error);
        this.#listening.reject(this.#failure);
        void this.#worker.terminate();
        break;
      case 'answered':
        this.#log(deserializeRecord(report.record));
        break;
      case 'time':
        threadTime.addToReport(report.team, report.ms);
        break;
      case 'change':
        this.#audit?.change(report.queue, report.entry);
        break;
      case 'note':
        this.#audit?.note(report.entry, report.team);
        break;
      case 'drained':
        this.#drained.resolve();
        break;
    }
  }

  /**
   * Cleans up after the thread has exited. Its buffers cannot be released earlier, because its sockets may use them.
   */
  async #onExit(): Promise<void> {
    this.#listening.reject(this.#failure);
    this.#gone.resolve(this.#failure);
    await this.#calls.close(this.#failure);
    this.#port.close();
    this.#ended.resolve();
  }
}

/** Divides the server's limits evenly, and returns the limits of one thread. */
export function divideLimits(limits: S3Limits, threads: number): S3Limits {
  const part = (all: number) => Math.ceil(all / threads);
  const { responses, documents } = minHeldBytes(limits);
  return {
    ...limits,
    maxConnections: part(limits.maxConnections),
    minConcurrentRequests: part(limits.minConcurrentRequests),
    maxWaitersOfTeam: part(limits.maxWaitersOfTeam),
    maxUrgentOfTeam: part(limits.maxUrgentOfTeam),
    // Each thread needs space for at least one response and one document.
    heldResponseBytes: Math.max(part(limits.heldResponseBytes), responses),
    heldDocumentBytes: Math.max(part(limits.heldDocumentBytes), documents),
  };
}
