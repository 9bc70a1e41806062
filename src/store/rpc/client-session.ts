/**
 * The caller's side of a session. The session lasts as long as its control connection, which stays in the main thread.
 * Block connections are open only while transfers need them. The loss of one says nothing about the callee, because a
 * data thread on either side may be dead or busy. So its transfers are repeated, in the end on the control connection.
 *
 *   connecting -> (hello, welcome) -> ready -> (closing) -> ended
 */
import { connect } from 'node:net';
import { abortedError } from '../../base/async/abort.ts';
import { totalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { type BlockMemory, give, hold } from '../../base/memory/block-memory.ts';
import { MiB } from '../../base/units.ts';
import { BlockConnection, type BlockHead } from './blocks/block-connection.ts';
import type { BlockThreads } from './blocks/block-threads.ts';
import { FramedSocket, handshakeTimeoutMs, type SocketTiming } from './framed-socket.ts';
import {
  type BodySink,
  type CallFields,
  checkCallNames,
  encodeCallFields,
  errorSink,
  type Frame,
  type FrameHead,
  frameKinds,
  jsonSink,
  maxInlineBytes,
  maxUncountedBytes,
  violation,
} from './frames.ts';
import {
  blockSecretBytes,
  checkWelcome,
  type Hello,
  maxBlockConnections,
  ticketBytes,
  type tlsClient,
} from './handshake.ts';
import { encodeJson, maxMessageBytes, type RpcAddress, type RpcCallOptions } from './rpc.ts';

export type ClientSessionOptions = SocketTiming & {
  readonly address: RpcAddress;
  readonly hello: Hello;
  readonly startTls: ReturnType<typeof tlsClient>;
  readonly memory: BlockMemory;
  readonly threads: BlockThreads;
  readonly blockConnections: number | undefined;
  /** Called once, when the session has failed. Returns the error for its calls. */
  readonly onFailure: (reason: CopysetError) => CopysetError;
};

type PendingCall = Omit<CallFields, 'via'> & {
  readonly request: readonly Uint8Array[];
  readonly maxResponseBytes: number;
  readonly computesName: boolean | undefined;
  readonly chunksFrom: number | undefined;
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (error: CopysetError) => void;
  readonly removeListener: () => void;
  readonly release: () => void;
  /** Each attempt has a new id, so that the frames of an earlier one are skipped. */
  id: number;
  attempts: number;
  via: number;
  /** The frame with the request, once the callee has invited it. */
  invited: Frame | undefined;
};

/** A block connection, and the pending calls that may use it. */
type Lane = {
  readonly connection: BlockConnection;
  readonly calls: Set<PendingCall>;
  /** Whether one of its calls has ended since the last look for idle connections. */
  wasUsed: boolean;
};

/** A transfer that has lost this many block connections uses the control connection. */
const maxLostConnections = 2;
/** After a block connection has failed to open, no other is tried for this long. */
const openAgainMs = 1000;
/** A block connection is closed when it has had no call for this long, because its heartbeats cost CPU time. */
export const idleConnectionMs = 10_000;

const maxPendingCalls = 16_384;
/** While this much waits to be sent, requests are only announced. The callee invites them when it catches up. */
const maxInlineBacklogBytes = 4 * MiB;
/** Aborted calls leave their frames behind, so the number of pending calls alone does not limit the backlog. */
const maxBacklogFrames = 2 * maxPendingCalls;

export class ClientSession {
  readonly #options: ClientSessionOptions;
  readonly #control: FramedSocket;
  /** By the numbers of their connections. */
  readonly #lanes = new Map<number, Lane>();
  readonly #calls = new Map<number, PendingCall>();
  readonly #stopHandshakeTimer: () => void;
  #state: 'connecting' | 'ready' | 'ended' = 'connecting';
  #stopIdleTimer: (() => void) | undefined;
  #lastLane = 0;
  #mayOpenAtMs = Number.NEGATIVE_INFINITY;
  #lastId = 0;
  #isClosing = false;

  constructor(options: ClientSessionOptions) {
    this.#options = options;
    this.#control = this.#connect();
    const timeoutMs = handshakeTimeoutMs(options);
    this.#stopHandshakeTimer = options.clock.timer(timeoutMs, () =>
      this.#fail(new CopysetError('timeout', `no connection within ${timeoutMs} ms`)),
    );
  }

  get isReady(): boolean {
    return this.#state === 'ready';
  }

  /** Whether the callee is stopping. It finishes the calls that it has, and accepts no others. */
  get isClosing(): boolean {
    return this.#isClosing;
  }

  /** Throws `busy` or `request.too_large`. Before the session is ready, the call waits. */
  call(operation: string, request: readonly Uint8Array[], options: RpcCallOptions): Promise<Uint8Array> {
    const { signal, queue = operation, isBlockTransfer = false, maxResponseBytes = maxMessageBytes } = options;
    const requestBytes = totalBytes(request);
    if (requestBytes > maxMessageBytes) {
      throw new CopysetError(
        'request.too_large',
        `${operation}: ${requestBytes} bytes, the limit is ${maxMessageBytes}`,
      );
    }
    if (this.#calls.size >= maxPendingCalls || this.#control.unsentFrames >= maxBacklogFrames) {
      throw new CopysetError('busy', `${operation}: too many calls wait for the same node`);
    }
    checkCallNames(operation, queue);
    const release = hold(request);
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const onAbort = () => {
      if (this.isReady) this.#control.send({ kind: frameKinds.cancel, id: call.id });
      this.#take(call.id)?.reject(abortedError(signal as AbortSignal));
    };
    signal?.addEventListener('abort', onAbort);
    const removeListener = () => signal?.removeEventListener('abort', onAbort);
    const call: PendingCall = {
      operation,
      queue,
      request,
      requestBytes,
      isBlockTransfer,
      maxResponseBytes,
      chunksFrom: options.chunksFrom,
      computesName: options.computesName,
      resolve,
      reject,
      removeListener,
      release,
      id: ++this.#lastId,
      attempts: 0,
      via: 0,
      invited: undefined,
    };
    this.#calls.set(call.id, call);
    if (this.isReady) this.#announce(call);
    return promise;
  }

  rejectAll(error: CopysetError): void {
    for (const id of this.#calls.keys()) this.#take(id)?.reject(error);
  }

  close(error: CopysetError): void {
    this.#state = 'ended';
    this.#stopHandshakeTimer();
    this.#stopIdleTimer?.();
    this.#control.close(error);
    for (const { connection } of this.#lanes.values()) connection.close(error);
    this.rejectAll(error);
  }

  #fail(reason: CopysetError): void {
    if (this.#state !== 'ended') this.close(this.#options.onFailure(reason));
  }

  #connect(): FramedSocket {
    const { address, hello, startTls } = this.#options;
    const onSecure = (hasSecret: boolean) => {
      if (hasSecret) connection.send({ kind: frameKinds.hello, body: [encodeJson(hello)] });
      else connection.close(new CopysetError('access.denied', 'it does not have the secret of this site'));
    };
    const connection = new FramedSocket(startTls(connect({ ...address, noDelay: true }), onSecure));
    connection.onFrame = (head) => this.#onGreeting(head);
    connection.onClose = (reason) => this.#fail(reason);
    return connection;
  }

  #onGreeting(head: FrameHead): BodySink {
    if (head.kind === frameKinds.error) return errorSink(head, (error) => this.#fail(error));
    if (head.kind !== frameKinds.welcome) throw violation(`a frame of kind ${head.kind} instead of a welcome`);
    return jsonSink(head, (welcome) => {
      checkWelcome(welcome, this.#options.hello);
      this.#control.onFrame = (next) => this.#onControlFrame(next);
      this.#control.startHeartbeats(this.#options);
      this.#state = 'ready';
      this.#stopHandshakeTimer();
      for (const call of this.#calls.values()) this.#announce(call);
    });
  }

  #announce(call: PendingCall): void {
    call.via = call.isBlockTransfer && call.attempts < maxLostConnections ? this.#chooseLane() : 0;
    call.attempts += 1;
    this.#lanes.get(call.via)?.calls.add(call);
    const limit = this.#control.unsentBytes < maxInlineBacklogBytes ? maxInlineBytes : maxUncountedBytes;
    const body = call.requestBytes <= limit ? call.request : [];
    this.#control.send({ kind: frameKinds.call, id: call.id, fields: encodeCallFields(call), body });
  }

  /** Returns the number of the block connection with the fewest calls, which may be a new one, or 0 if none exists. */
  #chooseLane(): number {
    const { clock, threads, blockConnections = Math.max(2, threads.count) } = this.#options;
    let best = 0;
    let fewestCalls = Number.POSITIVE_INFINITY;
    for (const [number, { calls }] of this.#lanes) {
      if (calls.size >= fewestCalls) continue;
      best = number;
      fewestCalls = calls.size;
    }
    const wantsMore = fewestCalls > 0 && this.#lanes.size < Math.min(blockConnections, maxBlockConnections);
    return wantsMore && clock.monotonicMs() >= this.#mayOpenAtMs ? this.#openLane() : best;
  }

  #openLane(): number {
    const number = ++this.#lastLane;
    const onFrame = (head: BlockHead) => this.#onBlockFrame(number, head);
    const connection = new BlockConnection({ ...this.#options, onFrame, onClose: () => this.#onLaneLost(number) });
    this.#lanes.set(number, { connection, calls: new Set(), wasUsed: false });
    this.#control.send({ kind: frameKinds.open, id: number });
    this.#watchLanes();
    return number;
  }

  #watchLanes(): void {
    this.#stopIdleTimer ??= this.#options.clock.timer(idleConnectionMs, () => {
      this.#stopIdleTimer = undefined;
      for (const lane of this.#lanes.values()) {
        if (!lane.wasUsed && lane.calls.size === 0) lane.connection.close(new CopysetError('closed', 'it is idle'));
        lane.wasUsed = false;
      }
      if (this.#lanes.size > 0) this.#watchLanes();
    });
  }

  #onTicket({ id, fields }: FrameHead): void {
    const { address, hello } = this.#options;
    const isEncrypted = hello.encryptsBlocks || fields.byteLength > ticketBytes;
    if (fields.byteLength !== ticketBytes + (isEncrypted ? blockSecretBytes : 0)) throw violation('an invalid ticket');
    const copy = new Uint8Array(fields);
    const origin = { address, ticket: copy.subarray(0, ticketBytes) };
    this.#lanes.get(id)?.connection.open(origin, isEncrypted ? copy.subarray(ticketBytes) : undefined);
  }

  #onLaneLost(number: number): void {
    const { connection, calls } = this.#lanes.get(number) as Lane;
    this.#lanes.delete(number);
    if (!this.isReady) return;
    if (!connection.hasOpened) this.#mayOpenAtMs = this.#options.clock.monotonicMs() + openAgainMs;
    this.#control.send({ kind: frameKinds.detach, id: number });
    for (const call of calls) {
      this.#control.send({ kind: frameKinds.cancel, id: call.id });
      this.#calls.delete(call.id);
      call.id = ++this.#lastId;
      call.invited = undefined;
      this.#calls.set(call.id, call);
      this.#announce(call);
    }
  }

  /** A frame for an unknown call is skipped, because the call may have been aborted. */
  #onControlFrame(head: FrameHead): BodySink | undefined {
    const { kind, id } = head;
    if (kind === frameKinds.response) return this.#responseSink(head);
    if (kind === frameKinds.error) return errorSink(head, (error) => this.#take(id)?.reject(error));
    if (kind === frameKinds.invite) this.#sendRequest(id);
    else if (kind === frameKinds.ticket) this.#onTicket(head);
    else if (kind === frameKinds.detach)
      this.#lanes.get(id)?.connection.close(new CopysetError('closed', 'the callee has lost it'));
    else if (kind === frameKinds.closing) {
      this.#isClosing = true;
      this.#endIfDrained();
    } else throw violation(`a frame of kind ${kind} from the callee`);
    return undefined;
  }

  /** A block connection may be unencrypted, so it must not be able to answer any other call. */
  #onBlockFrame(number: number, head: BlockHead): BodySink | undefined {
    if (head.kind !== frameKinds.response || (this.#calls.get(head.id)?.via ?? number) !== number) {
      throw violation('a block connection carries something other than a block');
    }
    return this.#responseSink(head);
  }

  #sendRequest(id: number): void {
    const call = this.#calls.get(id);
    if (call === undefined) return;
    if (call.invited !== undefined) throw violation('a request was invited twice');
    call.invited = { kind: frameKinds.request, id, body: call.request };
    const lane = call.requestBytes > maxInlineBytes ? this.#lanes.get(call.via) : undefined;
    (lane?.connection ?? this.#control).send(call.invited);
  }

  #responseSink({ id, bodyBytes }: BlockHead): BodySink | undefined {
    const pending = this.#calls.get(id);
    if (pending === undefined) return undefined;
    const limit = pending.maxResponseBytes;
    if (bodyBytes > limit) {
      const message = `the response has ${bodyBytes} bytes, the limit is ${limit}`;
      this.#take(id)?.reject(new CopysetError('request.too_large', message));
      return undefined;
    }
    const { memory } = this.#options;
    const into = pending.isBlockTransfer ? memory.take(bodyBytes) : new Uint8Array(bodyBytes);
    const done = () => {
      const call = this.#take(id);
      if (call === undefined) give(into);
      else call.resolve(into);
    };
    return {
      into,
      chunksFrom: pending.chunksFrom,
      computesName: pending.computesName,
      done,
      abandon: () => give(into),
    };
  }

  #take(id: number): PendingCall | undefined {
    const call = this.#calls.get(id);
    if (call === undefined) return undefined;
    this.#calls.delete(id);
    const lane = this.#lanes.get(call.via);
    lane?.calls.delete(call);
    if (lane !== undefined) lane.wasUsed = true;
    if (call.invited !== undefined) lane?.connection.withdraw(call.invited);
    call.removeListener();
    call.release();
    this.#endIfDrained();
    return call;
  }

  #endIfDrained(): void {
    if (this.#isClosing && this.#calls.size === 0) this.#fail(new CopysetError('closed', 'it is stopping'));
  }
}
