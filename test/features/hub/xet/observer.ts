/** A proxy that sends requests to its targets in turn, and notes what a Xet client has sent. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

export class Observer implements Disposable {
  /** The path of each request, and the status of its reply. */
  readonly asked: { readonly path: string; readonly status: number }[] = [];
  /** The encodings of all chunks. */
  readonly encodings = new Set<number>();
  /** If set, tokens seem to be about to expire, so that the client refreshes them all the time. */
  hurriesTokens = false;
  /** If set, the client is told to download every large file over Xet, as if it had more than 50 GB. */
  offersXet = false;
  /** The number of replies to shards that are lost on their way to the client. */
  lostShardReplies = 0;
  readonly #server = createServer((incoming, outgoing) => {
    this.#pass(incoming, outgoing).catch(() => outgoing.destroy());
  });
  readonly #targets: readonly string[];
  #requestCount = 0;

  private constructor(targets: readonly string[]) {
    this.#targets = targets;
  }

  static async start(...targets: readonly string[]): Promise<Observer> {
    const observer = new Observer(targets);
    await once(observer.#server.listen(0, '127.0.0.1'), 'listening');
    return observer;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The number of successful requests whose path contains the text. */
  count(text: string): number {
    return this.asked.filter(({ path, status }) => path.includes(text) && status < 300).length;
  }

  [Symbol.dispose](): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #pass(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const { method, headers, url: path = '' } = incoming;
    const body = await buffer(incoming);
    if (path.includes('/v1/xorbs/'))
      for (let at = 0; at < body.length; at += 8 + body.readUIntLE(at + 1, 3))
        this.encodings.add(body.readUInt8(at + 4));
    const target = this.#targets[this.#requestCount++ % this.#targets.length] ?? '';
    const sent = request(target, { method, headers, path, agent: false }).end(body);
    const [reply] = (await once(sent, 'response')) as [IncomingMessage];
    let content = await buffer(reply);
    this.asked.push({ path, status: reply.statusCode ?? 0 });
    if (path.endsWith('/shards') && this.lostShardReplies-- > 0) return void outgoing.writeHead(502).end();
    if (path.includes('xet-write-token') && this.hurriesTokens)
      content = Buffer.from(content.toString().replace(/"exp":\d+/, '"exp":1000000000'));
    const hash = reply.headers['x-linked-etag'];
    if (this.offersXet && typeof hash === 'string') {
      const route = path.replace(/^(\/_hf\/[^/]+)(.*)\/resolve\/.*/, '$1/api/models$2/xet-read-token/main');
      Object.assign(reply.headers, { 'x-xet-hash': hash.slice(1, -1), 'x-xet-refresh-route': this.endpoint + route });
    }
    outgoing.writeHead(reply.statusCode ?? 0, reply.headers).end(content);
  }
}
