/**
 * Decides when a request may start. A single `SlowDown` can cost a client its checkpoint, so a request is delayed
 * before it is refused. See docs/design/overload.md.
 *
 * 1. The caller verifies the signature, so that nobody can use the share of another team.
 * 2. The renewal or release of a lock is authorized first, and then waits only for others of its kind and team. If it
 *    is denied, it waits like an ordinary request.
 * 3. Any other request waits for the limits of its team (pacer.ts), and then for a permit of the load limiter. Its body
 *    has not been read yet, and takes nothing from the limits until the request is authorized.
 * 4. A request is refused when its waits add up to `maxWaitMs`, or if `maxWaitersOfTeam` of its team already wait.
 */

import { LinkedAbort } from '../../../base/async/abort.ts';
import { Turnstile } from '../../../base/async/gather.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { ByteSource } from '../../../base/streams/byte-source.ts';
import { observed } from '../../../base/streams/byte-stages.ts';
import type { Requester } from '../../../base/teams/fair-shares.ts';
import { TeamQueue } from '../../../base/teams/team-queue.ts';
import { TeamSemaphore } from '../../../base/teams/team-semaphore.ts';
import type { Transfer } from '../transfer-memory.ts';
import type { HttpServerOptions } from './http-server.ts';
import { LikelyClients } from './likely-clients.ts';
import { LoadLimiter, type Work, workIn } from './load-limiter.ts';
import { Pacer } from './pacer.ts';
import type { BodySink, Transport } from './transport.ts';

/** A copy that may be paced counts as load for this long, because most copies rewrite nothing and never wait. */
const copyLoadMs = 1000;
/**
 * This keeps an iteration of the event loop short, however many clients are ready. A heartbeat needs several
 * iterations.
 */
const requestsPerIteration = 64;

/** The limit on connections bounds the waiters. */
const batchWriteLimits = { capacity: Infinity, capacityOfTeam: 512, maxWaitersOfTeam: Infinity };

type QueueOptions = Pick<HttpServerOptions, 'clock' | 'limits' | 'waiting'>;

/** What the admissions of one server share. */
export type Queues = {
  /** Each request passes here first. A connection has only one request at a time, which bounds the waiters. */
  readonly arrivals: Turnstile;
  readonly load: LoadLimiter;
  /**
   * Requests that need no I/O would otherwise start each other, and empty the load limiter's queue in one iteration.
   * They do not use `arrivals` again, because they would hold their permits behind a crowd of new requests.
   */
  readonly afterLoad: Turnstile;
  readonly urgent: TeamQueue;
  /** A batch counts as one request, so its entries could otherwise overflow the queues of the catalog. */
  readonly batchWrites: TeamSemaphore;
  readonly likelyClients: LikelyClients;
  /** The number of waiting requests of each team. Urgent requests are counted apart. */
  readonly waiters: Readonly<Record<'ordinary' | 'urgent', Map<string, number>>>;
};

export function newQueues(options: QueueOptions): Queues {
  const urgent: TeamQueue = new TeamQueue((team) => urgent.heldBy(team) < options.limits.maxUrgentOfTeam);
  return {
    arrivals: new Turnstile(requestsPerIteration),
    load: new LoadLimiter(options),
    afterLoad: new Turnstile(requestsPerIteration),
    urgent,
    batchWrites: new TeamSemaphore('entries of batches', batchWriteLimits),
    likelyClients: new LikelyClients(),
    waiters: { ordinary: new Map(), urgent: new Map() },
  };
}

type AdmissionContext = QueueOptions & Pick<HttpServerOptions, 's3Api'> & { readonly queues: Queues };

/** The way of one request through the queues. Call `end` when the request has ended, however it did. */
export class Admission {
  hasEntered = false;
  /** Whether a queue has refused the request. */
  isRefused = false;
  waitedMs = 0;
  /** How long the entries of a batch have waited for their team's limit on requests. */
  entryWaitMs = 0;
  readonly #context: AdmissionContext;
  readonly #transport: Transport;
  readonly #sink: BodySink;
  #team = '';
  #cancelTimer: (() => void) | undefined;
  #pacer: Pacer | undefined;
  #kind: keyof Queues['waiters'] = 'ordinary';
  #place: Work | undefined;
  /** The sender of an urgent request that is not authorized yet. */
  #urgentSender: Requester | undefined;

  constructor(context: AdmissionContext, transport: Transport, sink: BodySink = transport) {
    this.#sink = sink;
    this.#context = context;
    this.#transport = transport;
  }

  /**
   * Resolves when the request may start, and rejects with `busy` if it is refused. Returns undefined if there is no
   * need to wait. A second call affects only an urgent request, which then enters as an ordinary one of its team.
   */
  enter(sender: Requester, { isUrgent }: { readonly isUrgent: boolean }): Promise<void> | undefined {
    if (this.hasEntered) return undefined;
    const requester = this.#urgentSender ?? sender;
    this.#team = requester.team;
    if (isUrgent) {
      this.#urgentSender = requester;
      return undefined;
    }
    this.hasEntered = true;
    return requester.limits === undefined ? this.#enterLoad() : this.#enterWithLimits(requester);
  }

  /** Works like `enter` for the permits that only an authorized request gets. */
  enterAuthorized({ readsBody }: { readonly readsBody: boolean }): Promise<void> | undefined {
    if (!this.hasEntered) return this.#enterUrgent();
    return readsBody && this.#pacer?.pacesBody === true ? this.#enterBody(this.#pacer) : undefined;
  }

  /** Whether `enter` has been called. */
  get hasSender(): boolean {
    return this.#team !== '';
  }

  /** The time in queues, and the time for which the limits have slowed the transfer. */
  get delayMs(): number {
    return this.waitedMs + (this.#pacer?.waitedMs ?? 0);
  }

  /** Sends the body of the response at the pace of the team. */
  get sink(): BodySink {
    return this.#pacer?.pace(this.#sink) ?? this.#sink;
  }

  /** The connection, for the memory of transfers. It may be read before `enter`. */
  get link(): Transfer['link'] {
    if (this.hasEntered && this.#pacer === undefined) return this.#transport;
    return {
      clientWait: this.#transport.clientWait,
      interrupt: (reason) => this.#transport.interrupt(reason),
      setHurried: (isHurried) => this.#pacer?.setHurried(isHurried),
    };
  }

  /** Works like `readBody` of the transport, at the pace of the team. It may be called before `enter`. */
  readBody(): ByteSource {
    const source = this.#transport.readBody();
    return this.hasEntered && !this.#pacer?.pacesBody ? source : observed(source, () => this.#pacer?.duePayment());
  }

  /** Waits until the team may start one more entry of a batch. */
  async payForEntry(): Promise<void> {
    this.entryWaitMs += (await this.#pacer?.payForEntry()) ?? 0;
  }

  /** Waits until the team may write bytes that are not in the body. */
  async payForUnsent(bytes: number): Promise<void> {
    await this.#pacer?.payForUnsent(bytes);
  }

  /** Call this before waiting for another server, which would otherwise make this one delay its own requests. */
  stopCountingAsLoad(): void {
    const { clientWait } = this.#transport;
    clientWait.work?.pause();
    clientWait.work = undefined;
  }

  /**
   * Delays reading from a client that was refused. Clients that retry immediately would otherwise cost the server as
   * much as the clients that it serves.
   */
  async pauseClient(): Promise<void> {
    const { clock, limits } = this.#context;
    const { isArriving, signal } = this.#transport;
    // The sleep rejects if the client disconnects.
    if (!isArriving) await clock.sleep(limits.overloadPauseMs, { signal }).catch(() => undefined);
  }

  end(): void {
    this.#transport.clientWait.work = undefined;
    this.#cancelTimer?.();
    this.#place?.end();
    this.#place = undefined;
    this.#pacer?.end();
  }

  /** Runs one wait of the request. `step` must reject when its signal aborts, which happens after `leftMs`. */
  async wait<T>(step: (signal: AbortSignal, leftMs: number) => Promise<T>): Promise<T> {
    const { clock, limits } = this.#context;
    const sinceMs = clock.monotonicMs();
    const leftMs = Math.max(0, limits.maxWaitMs - this.waitedMs);
    using limit = new LinkedAbort(this.#transport.signal);
    const cancel = clock.timer(leftMs, () => limit.abort(this.#busy(`got no permit within ${limits.maxWaitMs} ms`)));
    try {
      if (this.#countWaiters(1) > limits.maxWaitersOfTeam) throw this.#busy('has too many requests waiting');
      return await step(limit.signal, leftMs);
    } catch (error) {
      this.isRefused = isCopysetError(error, 'busy');
      throw error;
    } finally {
      cancel();
      this.#countWaiters(-1);
      this.waitedMs += clock.monotonicMs() - sinceMs;
    }
  }

  async #enterUrgent(): Promise<void> {
    const { urgent } = this.#context.queues;
    this.hasEntered = true;
    this.#kind = 'urgent';
    if (!urgent.tryTake(this.#team, 1)) await this.wait((signal) => urgent.take(this.#team, 1, { signal }));
    this.#start(workIn(urgent, this.#team));
  }

  async #enterBody(pacer: Pacer): Promise<void> {
    const { clientWait } = this.#transport;
    const beforeMs = this.waitedMs;
    clientWait.work?.pause();
    this.waitedMs = beforeMs + (await this.wait((signal) => pacer.startBody(signal)));
    clientWait.work?.resume();
  }

  async #enterWithLimits(requester: Requester): Promise<void> {
    const { s3Api, clock, limits } = this.#context;
    const pacer = new Pacer(s3Api.limitCalls, requester, this.#transport, { clock, maxWaitMs: limits.maxWaitMs });
    this.#pacer = pacer;
    // The pacer's result replaces the measured time, because a message to the main thread is no delay.
    this.waitedMs = await this.wait((signal) => pacer.start(signal));
    await this.#enterLoad();
    // A copy or a completion waits for its bytes inside the store, which cannot pause it in the load limiter.
    const { method, target, headers } = this.#transport.head;
    const mayWait =
      method === 'PUT' ? headers.has('x-amz-copy-source') : method === 'POST' && /uploadId=|copyset-copy/.test(target);
    if (mayWait && (requester.limits?.writeBytes ?? requester.limits?.readBytes) !== undefined)
      this.#cancelTimer = this.#context.clock.timer(copyLoadMs, () => this.stopCountingAsLoad());
  }

  #enterLoad(): Promise<void> | undefined {
    const { load, afterLoad } = this.#context.queues;
    const work = load.tryBegin(this.#team);
    if (work === undefined)
      return this.wait(async (signal) => {
        this.#start(await load.begin(this.#team, { signal }));
        await afterLoad.pass();
      });
    this.#start(work);
    return undefined;
  }

  #start(work: Work): void {
    this.#place = work;
    this.#transport.clientWait.work = work;
  }

  /** Changes the number of the team's waiting requests, and returns the new number. */
  #countWaiters(change: number): number {
    const waiters = this.#context.queues.waiters[this.#kind];
    const count = (waiters.get(this.#team) ?? 0) + change;
    if (count === 0) waiters.delete(this.#team);
    else waiters.set(this.#team, count);
    return count;
  }

  #busy(problem: string): CopysetError {
    return new CopysetError('busy', `team ${this.#team} ${problem}; send fewer requests at a time`);
  }
}
