/**
 * The callee's side of a session. A small request arrives with its call. A large one is only announced, and the callee
 * invites it when it has reserved memory. A small request for which there is no memory is dropped and invited later,
 * too. So calls wait without holding memory and without blocking a connection.
 *
 *   waiting -> invited -> receiving -> running -> (response or error) -> finished
 */
import { blockPageOffset, pageOffsetOf } from '../../base/aligned-memory.ts';
import type { BlockMemory } from '../../base/block-memory.ts';
import { shortLivedBytes, totalBytes } from '../../base/bytes.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { pageBytes } from '../../base/libc.ts';
import type { Log } from '../../base/observe/log.ts';
import { MiB } from '../../base/units.ts';
import { type CallBudget, maxCalls } from './call-budget.ts';
import { type FramedSocket, leastBusy, type SocketTiming } from './framed-socket.ts';
import {
  type BodySink,
  type CallFields,
  decodeCallFields,
  errorFrame,
  type FrameHead,
  frameKinds,
  maxInlineBytes,
  maxUncountedBytes,
  violation,
} from './frames.ts';
import { blockHeaderBytes, handlerOf, maxMessageBytes, type RpcHandler, type RpcHandlers } from './rpc.ts';

export type ServerSessionOptions = SocketTiming & {
  readonly caller: string;
  readonly handlers: RpcHandlers;
  readonly budget: CallBudget;
  readonly memory: BlockMemory;
  readonly log: Log;
  readonly onEnd: () => void;
};

type Call = CallFields & {
  readonly id: number;
  readonly handler: RpcHandler;
  readonly abort: AbortController;
  /** Called when the call has finished. */
  readonly releases: (() => void)[];
  state: 'waiting' | 'invited' | 'receiving' | 'running';
  hasReserved: boolean;
};

/** The responses without a reservation that may wait for a caller that reads slowly. */
const maxUnreservedBytes = 32 * MiB;
/** A caller that leaves this many frames unread is not waiting for them. */
const maxUnsentFrames = 2 * maxCalls;

export class ServerSession {
  readonly #options: ServerSessionOptions;
  readonly #control: FramedSocket;
  readonly #blockConnections: FramedSocket[] = [];
  readonly #calls = new Map<number, Call>();
  #unreservedBytes = 0;
  #isClosing = false;
  #hasEnded = false;

  constructor(control: FramedSocket, options: ServerSessionOptions) {
    this.#options = options;
    this.#control = control;
    this.#adopt(control, (head) => this.#onControlFrame(head));
  }

  /** Adds a block connection. It may be unencrypted, so it can only deliver blocks that have been invited. */
  attach(connection: FramedSocket): void {
    this.#blockConnections.push(connection);
    this.#adopt(connection, (head) => {
      if (head.kind === frameKinds.request && this.#calls.get(head.id)?.isBlockTransfer !== false) {
        return this.#onRequest(head);
      }
      throw violation('a block connection carries something other than a block');
    });
    connection.send({ kind: frameKinds.welcome });
  }

  /** Refuses further calls. The caller ends the session when it has all its responses. */
  drain(): void {
    this.#isClosing = true;
    this.#control.send({ kind: frameKinds.closing });
  }

  /** Closes the sockets and aborts the handlers. */
  close(reason: CopysetError): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    const { log, caller, onEnd } = this.#options;
    if (reason.code !== 'closed') log.warn('dropped the connection of another node', { caller, error: reason });
    for (const connection of [this.#control, ...this.#blockConnections]) connection.close(reason);
    for (const call of this.#calls.values()) {
      this.#cancel(call);
      if (call.state === 'receiving') this.#finish(call);
    }
    onEnd();
  }

  #adopt(connection: FramedSocket, onFrame: FramedSocket['onFrame']): void {
    connection.onFrame = onFrame;
    connection.onClose = (reason) => this.close(reason);
    connection.startHeartbeats(this.#options);
  }

  #onControlFrame(head: FrameHead): BodySink | undefined {
    if (this.#control.unsentFrames > maxUnsentFrames) throw violation('the caller does not read its responses');
    if (head.kind === frameKinds.call) return this.#onCall(head);
    if (head.kind === frameKinds.request) return this.#onRequest(head);
    if (head.kind !== frameKinds.cancel) throw violation(`a frame of kind ${head.kind} from the caller`);
    const call = this.#calls.get(head.id);
    if (call !== undefined) this.#cancel(call);
    return undefined;
  }

  #onCall({ id, fields, bodyBytes }: FrameHead): BodySink | undefined {
    const announced = decodeCallFields(fields);
    const { queue, requestBytes } = announced;
    const isInline = bodyBytes === requestBytes;
    if (this.#calls.has(id)) throw violation('two calls have the same id');
    if (bodyBytes > (isInline ? maxInlineBytes : 0)) throw violation('a request was sent without an invitation');
    const call = this.#admit(id, announced);
    if (call === undefined) return undefined;
    if (isInline && requestBytes <= maxUncountedBytes) return this.#receive(call);
    const permit = isInline ? this.#options.budget.tryReserve(queue, requestBytes) : undefined;
    if (permit === undefined) {
      void this.#invite(call);
      return undefined;
    }
    call.releases.push(permit.release);
    return this.#receive(call);
  }

  /** Returns undefined after it has refused the call. */
  #admit(id: number, announced: CallFields): Call | undefined {
    const { handlers, budget } = this.#options;
    try {
      if (this.#isClosing) throw new CopysetError('node.unreachable', 'the node is stopping');
      const handler = handlerOf(handlers, announced.operation);
      budget.enter(announced.queue);
      const abort = new AbortController();
      const call: Call = { ...announced, id, handler, abort, releases: [], state: 'waiting', hasReserved: false };
      this.#calls.set(id, call);
      return call;
    } catch (error) {
      this.#control.send(errorFrame(id, error));
      return undefined;
    }
  }

  async #invite(call: Call): Promise<void> {
    try {
      await this.#reserve(call, call.requestBytes);
      call.abort.signal.throwIfAborted();
      call.state = 'invited';
      this.#control.send({ kind: frameKinds.invite, id: call.id });
    } catch (error) {
      this.#fail(call, error);
    }
  }

  async #reserve(call: Call, bytes: number): Promise<void> {
    const permit = await this.#options.budget.reserve(call.queue, bytes, call.abort);
    call.releases.push(permit.release);
  }

  /** The request of an unknown call is skipped, because it may have been sent before the call was cancelled. */
  #onRequest({ id, bodyBytes }: FrameHead): BodySink | undefined {
    const call = this.#calls.get(id);
    if (call === undefined) return undefined;
    if (call.state !== 'invited' || bodyBytes !== call.requestBytes) throw violation('a request was not invited');
    return this.#receive(call);
  }

  #receive(call: Call): BodySink {
    const { isBlockTransfer, requestBytes } = call;
    const isLargeBlock = isBlockTransfer && requestBytes > maxInlineBytes;
    const into = isLargeBlock ? takeAligned(this.#options.memory, requestBytes) : shortLivedBytes(requestBytes);
    call.state = 'receiving';
    return { into, done: () => void this.#run(call, into) };
  }

  async #run(call: Call, request: Uint8Array): Promise<void> {
    const { caller, memory } = this.#options;
    const { signal } = call.abort;
    call.state = 'running';
    try {
      signal.throwIfAborted();
      const reserve = (bytes: number) => {
        call.hasReserved = true;
        return this.#reserve(call, bytes);
      };
      const afterResponse = (release: () => void) => void call.releases.push(release);
      const address = this.#control.remoteAddress;
      const response = await call.handler(request, { caller, address, signal, reserve, afterResponse });
      // After a failure the memory is not reused, because a write that timed out may still be reading it.
      if (call.isBlockTransfer) call.releases.push(() => memory.give(request));
      if (signal.aborted) this.#finish(call);
      else this.#respond(call, response);
    } catch (error) {
      this.#fail(call, error);
    }
  }

  #respond(call: Call, body: readonly Uint8Array[]): void {
    const bytes = totalBytes(body);
    if (bytes > maxMessageBytes) {
      throw new CopysetError('request.too_large', `the response has ${bytes} bytes, the limit is ${maxMessageBytes}`);
    }
    if (!call.hasReserved && bytes > maxUncountedBytes) {
      if (this.#unreservedBytes > maxUnreservedBytes) throw new CopysetError('busy', 'too many responses are unread');
      this.#unreservedBytes += bytes;
      call.releases.push(() => {
        this.#unreservedBytes -= bytes;
      });
    }
    const isLargeBlock = call.isBlockTransfer && bytes > maxInlineBytes;
    const connection = (isLargeBlock ? leastBusy(this.#blockConnections) : undefined) ?? this.#control;
    const frame = { kind: frameKinds.response, id: call.id, body };
    // On a busy connection, a block can wait for seconds. Its caller may get it elsewhere or lose its client meanwhile.
    if (isLargeBlock) call.abort.signal.addEventListener('abort', () => connection.withdraw(frame), { once: true });
    connection.send(frame, () => this.#finish(call));
  }

  #fail(call: Call, thrown: unknown): void {
    const error = toCopysetError(thrown);
    const { log, caller } = this.#options;
    if (error.kind === 'bug') log.error('a call of another node failed', { caller, operation: call.operation, error });
    if (call.abort.signal.aborted) this.#finish(call);
    else this.#control.send(errorFrame(call.id, error), () => this.#finish(call));
  }

  /** In all states except `invited`, something is in progress that finishes the call when it sees the signal. */
  #cancel(call: Call): void {
    call.abort.abort();
    if (call.state === 'invited') this.#finish(call);
  }

  #finish(call: Call): void {
    this.#calls.delete(call.id);
    this.#options.budget.leave(call.queue);
    for (const release of call.releases) release();
  }
}

/** Places the request so that a volume can write the data of the block with direct I/O, without copying it. */
function takeAligned(memory: BlockMemory, bytes: number): Uint8Array {
  const buffer = memory.take(bytes + pageBytes);
  const start = (pageBytes + blockPageOffset - blockHeaderBytes - (pageOffsetOf(buffer) ?? 0)) % pageBytes;
  return buffer.subarray(start, start + bytes);
}
