/** An HTTP client that can send invalid requests and shows exactly what is returned. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import type { HeaderList } from './s3-signer.ts';

export type RawResponse = {
  readonly status: number;
  readonly headers: ReadonlyMap<string, string>;
  readonly body: Buffer;
  /** Status codes before the final response, such as 100. */
  readonly interim: readonly number[];
};

/** One connection, on which requests and responses alternate. */
export class RawConnection {
  readonly #socket: Socket;
  #received = Buffer.alloc(0);
  /** The unused memory behind `#received`. */
  #spareBytes = 0;
  #ended = false;
  #more = Promise.withResolvers<void>();

  readonly #pauseNow = () => void this.#socket.pause();

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (bytes: Buffer) => this.#arrive(bytes));
    socket.on('error', () => undefined); // a broken connection counts as its end
    socket.on('close', () => this.#arrive(undefined));
  }

  /** `ca` is the certificate of a server that uses TLS. Without it, the connection is plain. */
  static async open(port: number, ca?: string): Promise<RawConnection> {
    const address = { port, host: '127.0.0.1' };
    const socket = ca === undefined ? connect(address) : connectTls({ ...address, ca, servername: 'localhost' });
    await once(socket.setNoDelay(), ca === undefined ? 'connect' : 'secureConnect');
    return new RawConnection(socket);
  }

  #arrive(bytes: Buffer | undefined): void {
    if (bytes === undefined) this.#ended = true;
    else this.#append(bytes);
    this.#more.resolve();
    this.#more = Promise.withResolvers();
  }

  /** Allocates twice the memory that it needs, so that a large response is not copied again for every piece. */
  #append(bytes: Buffer): void {
    const length = this.#received.byteLength + bytes.byteLength;
    if (bytes.byteLength > this.#spareBytes) {
      const larger = Buffer.alloc(2 * length);
      this.#received = larger.subarray(0, this.#received.copy(larger));
      this.#spareBytes = length + bytes.byteLength;
    }
    this.#received = Buffer.from(this.#received.buffer, this.#received.byteOffset, length);
    this.#received.set(bytes, length - bytes.byteLength);
    this.#spareBytes -= bytes.byteLength;
  }

  send(bytes: Uint8Array | string): void {
    this.#socket.write(bytes);
  }

  /** Sends a request head; send a body with `send`. */
  sendHead(method: string, target: string, headers: HeaderList): void {
    const lines = [`${method} ${target} HTTP/1.1`, ...headers.map(([name, value]) => `${name}: ${value}`), '', ''];
    this.#socket.write(Buffer.from(lines.join('\r\n'), 'latin1'));
  }

  get isClosed(): boolean {
    return this.#ended;
  }

  /** Resolves when the connection has ended. */
  async closed(): Promise<void> {
    while (!this.#ended) await this.#more.promise;
  }

  /** Resolves when the data that `receive` has not taken yet matches the pattern. */
  async arrived(pattern: RegExp): Promise<void> {
    while (!pattern.test(this.#received.toString('latin1'))) await this.#wait();
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.off('data', this.#pauseNow).resume(); // there may be no data yet
  }

  /** Reads at least this many more bytes, then pauses. */
  async readAtLeast(bytes: number): Promise<void> {
    const goal = this.#received.byteLength + bytes;
    this.resume();
    while (this.#received.byteLength < goal) await this.#wait();
    this.pause();
  }

  /** Reads only one piece of the received data. */
  sip(): void {
    this.#socket.once('data', this.#pauseNow).resume();
  }

  end(): void {
    this.#socket.destroy();
  }

  /** Ends the sending direction; responses can still be read. */
  halfClose(): void {
    this.#socket.end();
  }

  /** Returns the next response; rejects if the connection ends before it is complete. */
  async receive(method = 'GET'): Promise<RawResponse> {
    const interim: number[] = [];
    for (;;) {
      const head = (await this.#takeUntil('\r\n\r\n')).toString('latin1');
      const [statusLine = '', ...lines] = head.split('\r\n');
      const status = Number(statusLine.split(' ')[1]);
      const headers = new Map(lines.filter((line) => line !== '').map(parseHeader));
      if (status < 200) interim.push(status);
      else return { status, headers, body: await this.#takeBody(method, status, headers), interim };
    }
  }

  async #takeBody(method: string, status: number, headers: ReadonlyMap<string, string>): Promise<Buffer> {
    if (method === 'HEAD' || status === 204 || status === 304) return Buffer.alloc(0);
    if (headers.get('transfer-encoding') === 'chunked') return this.#takeChunks();
    return this.#take(Number(headers.get('content-length') ?? 0));
  }

  async #takeChunks(): Promise<Buffer> {
    const chunks: Buffer[] = [];
    for (;;) {
      const bytes = Number.parseInt((await this.#takeUntil('\r\n')).toString('latin1'), 16);
      chunks.push((await this.#take(bytes + 2)).subarray(0, bytes));
      if (bytes === 0) return Buffer.concat(chunks);
    }
  }

  async #takeUntil(delimiter: string): Promise<Buffer> {
    for (;;) {
      const at = this.#received.indexOf(delimiter);
      if (at >= 0) return this.#take(at + delimiter.length);
      await this.#wait();
    }
  }

  async #take(bytes: number): Promise<Buffer> {
    while (this.#received.byteLength < bytes) await this.#wait();
    const taken = this.#received.subarray(0, bytes);
    this.#received = this.#received.subarray(bytes);
    return taken;
  }

  async #wait(): Promise<void> {
    if (this.#ended) throw new Error(`the connection ended after: ${this.#received.toString('latin1').slice(0, 500)}`);
    await this.#more.promise;
  }
}

function parseHeader(line: string): [string, string] {
  const at = line.indexOf(':');
  return [line.slice(0, at).toLowerCase(), line.slice(at + 1).trim()];
}
