/**
 * A minimal HTTP/1.1 client, because a client library needs more CPU time than the server. It sends one request at a
 * time over a persistent connection, and counts and discards response bodies.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';

const headEnd = '\r\n\r\n';
const lastChunk = Buffer.from('0\r\n\r\n');
const noBody: readonly number[] = [204, 304];
const readBytes = 64 * 1024;

type AskOptions = {
  /** The response to a HEAD request has a Content-Length but no body. */
  readonly isHead?: boolean;
  /** The body to send after `100 Continue`. Each list of buffers is one write. */
  readonly afterContinue?: Iterable<readonly Buffer[]>;
  /** Receives the body of the response with the framing of its chunks. The bytes are valid only during the call. */
  readonly onBody?: (bytes: Buffer) => void;
};
type Answer = { readonly status: number; readonly head: string; readonly bodyBytes: number };
type Pending = { readonly resolve: (answer: Answer) => void; readonly reject: (error: Error) => void };

export class HttpConnection {
  readonly #socket: Socket;
  #pending: Pending | undefined;
  /** The received part of an incomplete response head. */
  #head: Buffer = Buffer.alloc(0);
  #options: AskOptions = {};
  #body: (Omit<Answer, 'bodyBytes'> & { readonly bytes: number | undefined; received: number }) | undefined;

  private constructor(host: string, port: number, isTls: boolean) {
    const buffer = Buffer.allocUnsafe(readBytes);
    const callback = (bytes: number) => {
      this.#arrive(buffer.subarray(0, bytes));
      return true;
    };
    const options = { host, port, onread: { buffer, callback } };
    const socket = isTls ? connectTls({ ...options, rejectUnauthorized: false }) : connect(options);
    this.#socket = socket.setNoDelay(true);
    socket.on('error', (error) => this.#pending?.reject(error));
    socket.on('close', () => this.#pending?.reject(new Error('the server closed the connection')));
  }

  /** Over TLS, any certificate is accepted. */
  static async open(host: string, port: number, isTls = false): Promise<HttpConnection> {
    const connection = new HttpConnection(host, port, isTls);
    await once(connection.#socket, isTls ? 'secureConnect' : 'connect');
    return connection;
  }

  /** `head` ends with an empty line. */
  ask(head: Buffer, body?: Uint8Array, options: AskOptions = {}): Promise<Answer> {
    if (this.#socket.destroyed) return Promise.reject(new Error('the server closed the connection'));
    this.#options = options;
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    this.#pending = { resolve, reject };
    this.#socket.cork();
    this.#socket.write(head);
    if (body !== undefined) this.#socket.write(body);
    this.#socket.uncork();
    return promise;
  }

  close(): void {
    this.#pending = undefined;
    this.#socket.destroy();
  }

  #send(writes: Iterator<readonly Buffer[]>): void {
    const next = writes.next();
    if (next.done || this.#socket.destroyed) return;
    this.#socket.cork();
    for (const [at, bytes] of next.value.entries())
      this.#socket.write(bytes, at === next.value.length - 1 ? () => this.#send(writes) : undefined);
    this.#socket.uncork();
  }

  #arrive(bytes: Buffer): void {
    if (this.#body === undefined) this.#arriveHead(bytes);
    else this.#arriveBody(bytes);
  }

  #arriveHead(bytes: Buffer): void {
    this.#head = Buffer.concat([this.#head, bytes]);
    const end = this.#head.indexOf(headEnd);
    if (end < 0) return;
    const head = this.#head.toString('latin1', 0, end);
    const rest = this.#head.subarray(end + headEnd.length);
    this.#head = Buffer.alloc(0);
    const status = Number(head.slice(9, 12));
    if (status < 200) {
      this.#send((this.#options.afterContinue ?? [])[Symbol.iterator]());
      if (rest.byteLength > 0) this.#arriveHead(rest);
      return;
    }
    const isBodiless = this.#options.isHead || noBody.includes(status);
    const chunked = !isBodiless && /\r\ntransfer-encoding: *chunked/i.test(head);
    const length = isBodiless ? 0 : Number(/\r\ncontent-length: *(\d+)/i.exec(head)?.[1] ?? 0);
    this.#body = { status, head, bytes: chunked ? undefined : length, received: 0 };
    this.#arriveBody(rest);
  }

  #arriveBody(bytes: Buffer): void {
    const body = this.#body;
    if (body === undefined) return;
    this.#options.onBody?.(bytes);
    body.received += bytes.byteLength;
    const ended = body.bytes === undefined ? bytes.subarray(-5).equals(lastChunk) : body.received >= body.bytes;
    if (!ended) return;
    this.#body = undefined;
    this.#pending?.resolve({ status: body.status, head: body.head, bodyBytes: body.received });
  }
}
