/**
 * The callee's side of a session. A small request arrives with its call. A large one is only announced, and the callee
 * invites it when it has reserved memory. A small request for which there is no memory is dropped and invited later,
 * too. So calls wait without holding memory and without blocking a connection.
 *
 *   waiting -> invited -> receiving -> running -> (response or error) -> finished
 */
import type { Socket } from 'node:net';
import { concatBytes, hex, shortLivedBytes, totalBytes } from '../../base/bytes.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import { blockPageOffset, directAlignBytes } from '../../base/memory/aligned-memory.ts';
import { type BlockMemory, give } from '../../base/memory/block-memory.ts';
import type { Log } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import { threadTimeOf } from '../../base/teams/thread-time.ts';
import { MiB } from '../../base/units.ts';
import { BlockConnection, type BlockHead } from './blocks/block-connection.ts';
import type { BlockThreads } from './blocks/block-threads.ts';
import { type CallBudget, maxCalls } from './call-budget.ts';
import type { FramedSocket, SocketTiming } from './framed-socket.ts';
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
import { blockSecretBytes, maxBlockConnections, ticketBytes } from './handshake.ts';
import { blockHeaderBytes, handlerOf, maxMessageBytes, type RpcHandler, type RpcHandlers } from './rpc.ts';

/** The unused tickets of a port in hex, each with the function that takes the socket that shows it. */
export type Tickets = Map<string, (socket: Socket) => void>;

export type ServerSessionOptions = SocketTiming & {
  readonly caller: string;
  readonly handlers: RpcHandlers;
  readonly budget: CallBudget;
  readonly memory: BlockMemory;
  readonly threads: BlockThreads;
  readonly tickets: Tickets;
  readonly encryptsBlocks: boolean;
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
/** Places a request so that a volume can write the data of its block with direct I/O, without copying it. */
const leadBytes = (directAlignBytes + blockPageOffset - blockHeaderBytes) % directAlignBytes;

export class ServerSession {
  readonly #options: ServerSessionOptions;
  readonly #control: FramedSocket;
  readonly #blockConnections = new Map<number, BlockConnection>();
  readonly #calls = new Map<number, Call>();
  #unreservedBytes = 0;
  #isClosing = false;
  #hasEnded = false;

  constructor(control: FramedSocket, options: ServerSessionOptions) {
    this.#options = options;
    this.#control = control;
    control.onFrame = (head) => this.#onControlFrame(head);
    control.onClose = (reason) => this.close(reason);
    control.startHeartbeats(options);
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
    for (const connection of [this.#control, ...this.#blockConnections.values()]) connection.close(reason);
    for (const call of this.#calls.values()) this.#cancel(call);
    onEnd();
  }

  #onControlFrame(head: FrameHead): BodySink | undefined {
    if (this.#control.unsentFrames > maxUnsentFrames) throw violation('the caller does not read its responses');
    if (head.kind === frameKinds.call) return this.#onCall(head);
    if (head.kind === frameKinds.request) return this.#onRequest(head);
    if (head.kind === frameKinds.open) this.#issueTicket(head.id);
    else if (head.kind === frameKinds.cancel) this.#cancel(this.#calls.get(head.id));
    else if (head.kind !== frameKinds.detach) throw violation(`a frame of kind ${head.kind} from the caller`);
    else this.#blockConnections.get(head.id)?.close(new CopysetError('closed', 'the caller has lost it'));
    return undefined;
  }

  /** When a block connection is lost, the caller cancels its calls and repeats them. */
  #issueTicket(number: number): void {
    const { tickets, encryptsBlocks, log, caller } = this.#options;
    if (number === 0 || this.#blockConnections.has(number) || this.#blockConnections.size >= maxBlockConnections)
      throw violation('a block connection has an invalid number, or is one too many');
    const ticket = systemRandom.bytes(ticketBytes);
    const secret = encryptsBlocks ? systemRandom.bytes(blockSecretBytes) : undefined;
    const onClose = (error: CopysetError) => {
      tickets.delete(hex(ticket));
      this.#blockConnections.delete(number);
      this.#control.send({ kind: frameKinds.detach, id: number });
      if (error.code !== 'closed' && !this.#hasEnded)
        log.warn('dropped a block connection of another node', { caller, error });
    };
    const onFrame = (head: BlockHead) => this.#onBlockFrame(number, head);
    const connection = new BlockConnection({ ...this.#options, onFrame, onClose });
    this.#blockConnections.set(number, connection);
    tickets.set(hex(ticket), (socket) => connection.open({ socket }, secret));
    this.#control.send({ kind: frameKinds.ticket, id: number, fields: secret ? concatBytes(ticket, secret) : ticket });
  }

  /** A block connection may be unencrypted, so it can only deliver blocks that have been invited. */
  #onBlockFrame(number: number, head: BlockHead): BodySink | undefined {
    const call = this.#calls.get(head.id);
    const isExpected = call === undefined || (call.isBlockTransfer && call.via === number);
    if (head.kind === frameKinds.request && isExpected) return this.#onRequest(head);
    throw violation('a block connection carries something other than a block');
  }

  #onCall({ id, fields, bodyBytes }: FrameHead): BodySink | undefined {
    const announced = decodeCallFields(fields);
    const { queue, requestBytes } = announced;
    const isInline = bodyBytes === requestBytes;
    if (this.#calls.has(id)) throw violation('two calls have the same id');
    if (bodyBytes > (isInline ? maxInlineBytes : 0)) throw violation('a request was sent without an invitation');
    const call = this.#admit(id, announced);
    if (call === undefined) return undefined;
    // A client of the other node waits for this read or small write, and may belong to any team.
    if (call.isBlockTransfer && requestBytes <= maxInlineBytes) threadTimeOf(this.#options.clock).noteSmallRequest();
    if (isInline && requestBytes <= maxUncountedBytes) return this.#receive(call);
    const permit = this.#options.budget.tryReserve(queue, requestBytes);
    if (permit === undefined) {
      void this.#inviteLater(call);
      return undefined;
    }
    call.releases.push(permit.release);
    if (isInline) return this.#receive(call);
    this.#invite(call);
    return undefined;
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

  async #inviteLater(call: Call): Promise<void> {
    try {
      await this.#reserve(call, call.requestBytes);
      call.abort.signal.throwIfAborted();
      this.#invite(call);
    } catch (error) {
      this.#fail(call, error);
    }
  }

  #invite(call: Call): void {
    call.state = 'invited';
    this.#control.send({ kind: frameKinds.invite, id: call.id });
  }

  async #reserve(call: Call, bytes: number): Promise<void> {
    const permit = await this.#options.budget.reserve(call.queue, bytes, call.abort);
    call.releases.push(permit.release);
  }

  /** The request of an unknown call is skipped, because it may have been sent before the call was cancelled. */
  #onRequest({ id, bodyBytes }: BlockHead): BodySink | undefined {
    const call = this.#calls.get(id);
    if (call === undefined) return undefined;
    if (call.state !== 'invited' || bodyBytes !== call.requestBytes) throw violation('a request was not invited');
    return this.#receive(call);
  }

  #receive(call: Call): BodySink {
    const { isBlockTransfer, requestBytes } = call;
    const isLargeBlock = isBlockTransfer && requestBytes > maxInlineBytes;
    const { memory } = this.#options;
    const into = isLargeBlock ? memory.take(requestBytes, { leadBytes }) : shortLivedBytes(requestBytes);
    if (isLargeBlock) call.releases.push(() => give(into));
    call.state = 'receiving';
    const done = () => void this.#run(call, into);
    return { into, chunksFrom: blockHeaderBytes, done, abandon: () => this.#finish(call) };
  }

  /** The handler does not start if the call was cancelled or the session has ended while the request arrived. */
  async #run(call: Call, request: Uint8Array): Promise<void> {
    const { caller } = this.#options;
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
    const connection = isLargeBlock && call.via !== 0 ? this.#blockConnections.get(call.via) : this.#control;
    if (connection === undefined) {
      this.#finish(call); // The caller has been told that the connection is lost.
      return;
    }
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
  #cancel(call: Call | undefined): void {
    call?.abort.abort();
    if (call?.state === 'invited') this.#finish(call);
  }

  #finish(call: Call): void {
    this.#calls.delete(call.id);
    this.#options.budget.leave(call.queue);
    for (const release of call.releases) release();
  }
}
