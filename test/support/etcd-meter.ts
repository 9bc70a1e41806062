/** A gRPC proxy in front of etcd. It counts the work that etcd reports, and lets a test act between two calls. */
import { once } from 'node:events';
import { connect, createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { decodeAnswer } from '../../src/store/kv/etcd/answers.ts';

type Work = { transactions: number; watches: number; visitedKeys: number; bytes: number };

const framePrefixBytes = 5;
const unavailable = { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': '14' };

export class EtcdMeter {
  readonly total: Work = { transactions: 0, watches: 0, visitedKeys: 0, bytes: 0 };
  /** Each transaction waits for this function, and fails if it resolves with `refuse`. */
  beforeTransaction: (() => Promise<'refuse' | undefined>) | undefined;
  readonly #server = createServer().on(
    'stream',
    (stream: ServerHttp2Stream, headers) => void this.#forward(stream, headers),
  );
  readonly #upstream;

  private constructor(target: string) {
    this.#upstream = connect(`http://${target}`, { maxSessionMemory: 1_000 }).on('error', () => undefined);
  }

  static async start(target: string): Promise<EtcdMeter> {
    const meter = new EtcdMeter(target);
    await once(meter.#server.listen(0, '127.0.0.1'), 'listening');
    return meter;
  }

  get endpoint(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async measure(work: () => Promise<unknown>): Promise<Work> {
    const used = { ...this.total };
    await work();
    for (const name of Object.keys(used) as (keyof Work)[]) used[name] = this.total[name] - used[name];
    return used;
  }

  [Symbol.dispose](): void {
    this.#server.close();
    this.#upstream.destroy();
  }

  async #forward(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): Promise<void> {
    stream.on('error', () => undefined);
    const isTransaction = headers[':path']?.endsWith('/Txn') === true;
    if (headers[':path']?.endsWith('/Watch')) this.total.watches++;
    const verdict = isTransaction ? await this.beforeTransaction?.() : undefined;
    if (stream.closed || this.#upstream.destroyed) return;
    if (verdict === 'refuse') return stream.resume().respond(unavailable, { endStream: true });
    const call = stream.pipe(this.#upstream.request(headers)).on('error', () => stream.destroy());
    const chunks: Buffer[] = [];
    let trailers = {};
    stream.on('close', () => call.destroy()).on('wantTrailers', () => stream.sendTrailers(trailers));
    call.on('trailers', (received) => {
      trailers = received;
    });
    call.on('response', (response) => {
      if (stream.closed) return;
      if ('grpc-status' in response) return stream.respond(response, { endStream: true });
      stream.respond(response, { waitForTrailers: true });
      if (isTransaction) call.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', () => this.#count(chunks));
      call.pipe(stream);
    });
  }

  #count(chunks: readonly Buffer[]): void {
    const message = Buffer.concat(chunks).subarray(framePrefixBytes);
    this.total.transactions++;
    this.total.bytes += message.byteLength;
    for (const { count } of decodeAnswer(message).pages) this.total.visitedKeys += count;
  }
}
