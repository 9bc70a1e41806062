/**
 * Takes the place of the native handle below a `net.Socket`. The socket itself is that of Node.js, so its buffers, its
 * events and their order are real.
 */
import type { VirtualProcess } from '../process.ts';
import { after, nowMs } from '../scheduler.ts';
import { ByteQueue } from './byte-queue.ts';
import type { Endpoint } from './endpoint.ts';
import { type InnerSocket, symbols, systemError } from './internals.ts';

const readBytes = 65_536;

export class Handle {
  readonly fd = -1;
  readonly endpoint: Endpoint;
  readonly owner: VirtualProcess;
  bytesRead = 0;
  bytesWritten = 0;
  /** The time of the last progress in either direction. */
  activeAtMs = nowMs();
  /** While this is set, it is called instead of passing anything to the socket. */
  handshake: (() => void) | undefined;
  /** Node.js sets these two. */
  reading = false;
  onread: (() => void) | undefined;

  /** As in libuv, this is still the writer's memory. A writer that reuses it too early sends wrong bytes. */
  readonly #writing = new ByteQueue();
  #onWritten: ((error?: Error) => void) | undefined;
  #isReading = false;
  #hasReportedEnd = false;
  #isClosed = false;
  #isAwake = false;

  constructor(endpoint: Endpoint, owner: VirtualProcess) {
    this.endpoint = endpoint;
    this.owner = owner;
    endpoint.onChange = () => this.#wake();
    owner.resources.add(this);
  }

  /** The socket that has taken this handle last. */
  get socket(): InnerSocket {
    return Reflect.get(this, symbols.owner) as InnerSocket;
  }

  write(chunks: readonly Buffer[], done: (error?: Error) => void): void {
    for (const chunk of chunks) this.#writing.push(chunk);
    this.bytesWritten += this.#writing.length;
    this.#onWritten = done;
    this.#continueWriting();
  }

  #continueWriting(): void {
    const { endpoint } = this;
    if (endpoint.failure !== undefined || this.#isClosed) {
      this.#endWrite(systemError('write', endpoint.hasEnded ? 'EPIPE' : (endpoint.failure ?? 'EPIPE')));
      return;
    }
    this.activeAtMs = nowMs();
    endpoint.send(Buffer.from(this.#writing.take(endpoint.availableBytes)));
    if (this.#writing.length === 0) this.#endWrite();
  }

  #endWrite(error?: Error): void {
    const done = this.#onWritten;
    this.#onWritten = undefined;
    this.#writing.clear();
    done?.(error);
  }

  get #canWrite(): boolean {
    return this.#onWritten !== undefined && this.endpoint.availableBytes > 0;
  }

  get #canRead(): boolean {
    const { received, hasEnded, failure } = this.endpoint;
    return this.#isReading && !this.#hasReportedEnd && (received.length > 0 || hasEnded || failure !== undefined);
  }

  #wake(): void {
    if (this.#isAwake || this.#isClosed || !(this.#canRead || this.#canWrite)) return;
    this.#isAwake = true;
    after(0, () => this.#work(), this.owner);
  }

  #work(): void {
    this.#isAwake = false;
    if (this.#isClosed) return;
    if (this.#canRead) this.#read();
    else if (this.#canWrite) this.#continueWriting();
    this.#wake();
  }

  #read(): void {
    const { socket, endpoint } = this;
    this.activeAtMs = nowMs();
    if (this.handshake !== undefined) {
      this.handshake();
    } else if (this.onread?.name === 'freeSocketOnReadGuard') {
      // An HTTP agent gives up an idle connection as soon as anything arrives on it.
      socket.destroy();
    } else if (endpoint.received.length > 0) {
      if (this.#passBytes(socket)) return;
      this.reading = false;
      this.readStop();
    } else if (endpoint.hasEnded) {
      this.#hasReportedEnd = true;
      socket.push(null);
      socket.read(0);
    } else {
      socket.destroy(systemError('read', endpoint.failure ?? 'ECONNRESET'));
    }
  }

  /** Returns whether the socket wants more. */
  #passBytes(socket: InnerSocket): boolean {
    const into = Reflect.get(socket, symbols.buffer) as Uint8Array | null;
    const bytes = this.endpoint.read(into?.length ?? readBytes);
    this.bytesRead += bytes.length;
    if (into === null) return socket.push(bytes);
    into.set(bytes);
    const wantsMore = Reflect.get(socket, symbols.onRead)(bytes.length, into) !== false;
    chooseBuffer(socket);
    return wantsMore;
  }

  release(): void {
    this.#isClosed = true;
    this.owner.resources.delete(this);
    this.endpoint.close();
  }

  // Node.js calls the remaining methods. They return zero for success.

  readStart(): number {
    this.#isReading = true;
    this.#wake();
    return 0;
  }

  readStop(): number {
    this.#isReading = false;
    return 0;
  }

  shutdown(request: { callback(): void }): number {
    this.endpoint.endSending();
    after(0, () => request.callback(), this.owner);
    return 0;
  }

  close(done?: () => void): void {
    this.release();
    const finish = () => {
      if (this.#onWritten !== undefined) this.#endWrite(systemError('write', 'ECANCELED'));
      done?.();
    };
    after(0, finish, this.owner);
  }

  setKeepAlive(isOn: boolean, idleSeconds: number): number {
    this.endpoint.setKeepAlive(isOn ? (idleSeconds || 7200) * 1000 : 0);
    return 0;
  }

  getsockname(into: object): number {
    Object.assign(into, this.endpoint.address);
    return 0;
  }

  getpeername(into: object): number {
    Object.assign(into, this.endpoint.peer?.address);
    return 0;
  }

  getAsyncId(): number {
    return 0;
  }

  useUserBuffer(): number {
    return 0;
  }
}

/** Asks a socket with the option `onread` where its next bytes should go. */
export function chooseBuffer(socket: InnerSocket): void {
  const next = Reflect.get(socket, symbols.nextBuffer) as (() => Uint8Array) | null;
  if (next !== null) Reflect.set(socket, symbols.buffer, next());
}
