/**
 * The caller's side of a session: one TLS connection for calls, and a few connections for large blocks. When any of
 * them fails, the whole session ends and all its calls are rejected.
 *
 *   connecting -> (hello, welcome) -> attaching -> ready -> (closing) -> ended
 */
import { connect } from 'node:net';
import { abortedError } from '../../base/async/abort.ts';
import { type BlockMemory, hold } from '../../base/block-memory.ts';
import { totalBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import { FramedSocket, handshakeTimeoutMs, leastBusy, type SocketTiming } from './framed-socket.ts';
import {
  type BodySink,
  type CallFields,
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
import { type Hello, parseWelcome, type tlsClient, type Welcome } from './handshake.ts';
import { encodeJson, maxMessageBytes, type RpcCallOptions } from './rpc.ts';

export type RpcAddress = { readonly host: string; readonly port: number } | { readonly path: string };

export type ClientSessionOptions = SocketTiming & {
  readonly address: RpcAddress;
  readonly hello: Hello;
  readonly startTls: ReturnType<typeof tlsClient>;
  readonly memory: BlockMemory;
  /** Called once, when the session has failed. Returns the error for its calls. */
  readonly onFailure: (reason: CopysetError) => CopysetError;
};

type PendingCall = Pick<CallFields, 'isBlockTransfer' | 'requestBytes'> & {
  readonly fields: Uint8Array;
  readonly request: readonly Uint8Array[];
  readonly maxResponseBytes: number;
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (error: CopysetError) => void;
  readonly removeListener: () => void;
  readonly release: () => void;
  isInvited: boolean;
};

const maxPendingCalls = 16_384;
/** While this much waits to be sent, requests are only announced. The callee invites them when it catches up. */
const maxInlineBacklogBytes = 4 * MiB;
/** Aborted calls leave their frames behind, so the number of pending calls alone does not limit the backlog. */
const maxBacklogFrames = 2 * maxPendingCalls;

export class ClientSession {
  readonly #options: ClientSessionOptions;
  readonly #control: FramedSocket;
  readonly #blockConnections: FramedSocket[] = [];
  readonly #calls = new Map<number, PendingCall>();
  readonly #stopHandshakeTimer: () => void;
  #state: 'connecting' | 'attaching' | 'ready' | 'ended' = 'connecting';
  #attachedConnections = 0;
  #lastId = 0;
  #isClosing = false;

  constructor(options: ClientSessionOptions) {
    this.#options = options;
    this.#control = this.#openConnection({ kind: frameKinds.hello, body: [encodeJson(options.hello)] }, true);
    this.#control.onFrame = (head) => this.#onGreeting(head);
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
    const fields = encodeCallFields({ isBlockTransfer, requestBytes, operation, queue });
    const release = hold(request);
    const id = ++this.#lastId;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const onAbort = () => {
      if (this.isReady) this.#control.send({ kind: frameKinds.cancel, id });
      this.#take(id)?.reject(abortedError(signal as AbortSignal));
    };
    signal?.addEventListener('abort', onAbort);
    const removeListener = () => signal?.removeEventListener('abort', onAbort);
    const call = {
      fields,
      request,
      requestBytes,
      isBlockTransfer,
      maxResponseBytes,
      resolve,
      reject,
      removeListener,
      release,
      isInvited: false,
    };
    this.#calls.set(id, call);
    if (this.isReady) this.#announce(id, call);
    return promise;
  }

  rejectAll(error: CopysetError): void {
    for (const id of this.#calls.keys()) this.#take(id)?.reject(error);
  }

  /** Closes the sockets before it rejects the calls, so that no request is read afterwards. */
  close(error: CopysetError): void {
    this.#state = 'ended';
    this.#stopHandshakeTimer();
    for (const connection of [this.#control, ...this.#blockConnections]) connection.close(error);
    this.rejectAll(error);
  }

  #fail(reason: CopysetError): void {
    if (this.#state !== 'ended') this.close(this.#options.onFailure(reason));
  }

  #openConnection(first: Frame, isEncrypted: boolean): FramedSocket {
    const { address, startTls } = this.#options;
    const onSecure = (hasSecret: boolean) => {
      if (hasSecret) connection.send(first);
      else connection.close(new CopysetError('access.denied', 'it does not have the secret of this site'));
    };
    const connection = isEncrypted
      ? FramedSocket.encrypted(startTls(connect({ ...address, noDelay: true }), onSecure))
      : new FramedSocket((onread) => connect({ ...address, noDelay: true, onread }));
    if (!isEncrypted) connection.send(first);
    connection.onClose = (reason) => this.#fail(reason);
    return connection;
  }

  #onGreeting(head: FrameHead): BodySink {
    if (head.kind === frameKinds.error) return errorSink(head, (error) => this.#fail(error));
    if (head.kind !== frameKinds.welcome) throw violation(`a frame of kind ${head.kind} instead of a welcome`);
    return jsonSink(head, (welcome) => this.#attach(parseWelcome(welcome, this.#options.hello)));
  }

  #attach({ tickets, encryptsBlocks }: Welcome): void {
    this.#state = 'attaching';
    for (const ticket of tickets) {
      const first = { kind: frameKinds.attach, fields: Buffer.from(ticket, 'hex') };
      const connection = this.#openConnection(first, encryptsBlocks || this.#options.hello.encryptsBlocks);
      connection.onFrame = ({ kind }) => {
        if (kind !== frameKinds.welcome) throw violation(`a frame of kind ${kind} instead of a welcome`);
        this.#onAttached(connection, (head) => this.#onBlockFrame(head));
        return undefined;
      };
      this.#blockConnections.push(connection);
    }
    this.#onAttached(this.#control, (head) => this.#onControlFrame(head));
  }

  #onAttached(connection: FramedSocket, onFrame: FramedSocket['onFrame']): void {
    connection.onFrame = onFrame;
    connection.startHeartbeats(this.#options);
    this.#attachedConnections += 1;
    if (this.#attachedConnections <= this.#blockConnections.length || this.#state !== 'attaching') return;
    this.#state = 'ready';
    this.#stopHandshakeTimer();
    for (const [id, call] of this.#calls) this.#announce(id, call);
  }

  #announce(id: number, { fields, request, requestBytes }: PendingCall): void {
    const limit = this.#control.unsentBytes < maxInlineBacklogBytes ? maxInlineBytes : maxUncountedBytes;
    this.#control.send({ kind: frameKinds.call, id, fields, body: requestBytes <= limit ? request : [] });
  }

  /** A frame for an unknown call is skipped, because the call may have been aborted. */
  #onControlFrame(head: FrameHead): BodySink | undefined {
    const { kind, id } = head;
    if (kind === frameKinds.response) return this.#responseSink(head);
    if (kind === frameKinds.error) return errorSink(head, (error) => this.#take(id)?.reject(error));
    if (kind === frameKinds.invite) this.#sendRequest(id);
    else if (kind === frameKinds.closing) {
      this.#isClosing = true;
      this.#endIfDrained();
    } else throw violation(`a frame of kind ${kind} from the callee`);
    return undefined;
  }

  /** A block connection may be unencrypted, so it must not be able to answer any other call. */
  #onBlockFrame(head: FrameHead): BodySink | undefined {
    if (head.kind !== frameKinds.response || this.#calls.get(head.id)?.isBlockTransfer === false) {
      throw violation('a block connection carries something other than a block');
    }
    if (head.bodyBytes <= maxInlineBytes) throw violation('a block connection carries a small response');
    return this.#responseSink(head);
  }

  #sendRequest(id: number): void {
    const call = this.#calls.get(id);
    if (call === undefined) return;
    if (call.isInvited) throw violation('a request was invited twice');
    call.isInvited = true;
    const isLargeBlock = call.isBlockTransfer && call.requestBytes > maxInlineBytes;
    const connection = (isLargeBlock ? leastBusy(this.#blockConnections) : undefined) ?? this.#control;
    connection.send({ kind: frameKinds.request, id, body: call.request });
  }

  #responseSink({ id, bodyBytes }: FrameHead): BodySink | undefined {
    const limit = this.#calls.get(id)?.maxResponseBytes;
    if (limit === undefined) return undefined;
    if (bodyBytes > limit) {
      const message = `the response has ${bodyBytes} bytes, the limit is ${limit}`;
      this.#take(id)?.reject(new CopysetError('request.too_large', message));
      return undefined;
    }
    const { memory } = this.#options;
    const into = memory.take(bodyBytes);
    const done = () => {
      const call = this.#take(id);
      if (call === undefined) memory.give(into);
      else call.resolve(into);
    };
    return { into, done, abandon: () => memory.give(into) };
  }

  #take(id: number): PendingCall | undefined {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    call?.removeListener();
    call?.release();
    this.#endIfDrained();
    return call;
  }

  #endIfDrained(): void {
    if (this.#isClosing && this.#calls.size === 0) this.#fail(new CopysetError('closed', 'it is stopping'));
  }
}
