/**
 * Stands between a mirror and its upstream. It records requests, and can refuse, stall, cut or corrupt responses. It
 * limits the size of responses, refuses tokens and limits the rate as the source of huggingface_hub 2.10 describes:
 * see `http_get` in file_download.py, and `hf_raise_for_status` in utils/_http.py.
 */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

export type Relayed = { readonly path: string; readonly range: string | undefined; readonly token: string | undefined };

type Refs = { readonly tags: readonly { readonly targetCommit: string }[] };

/** The CDN refuses larger responses. The relay does not know the size of a file, so it always demands both ends. */
const maxResponseBytes = 50e9;

export class UpstreamRelay implements Disposable {
  readonly requests: Relayed[] = [];
  /** Answers all requests with this status instead, or closes their connections, or never answers them. */
  failure: number | 'reset' | 'hang' | undefined;
  /** Answers only the questions about revisions with an error. */
  failsDescriptions = false;
  /** The next download ends after this many bytes. */
  cutAfter: number | undefined;
  /** Flips a bit in each download. */
  corrupts = false;
  /** Is added to each description of a revision. */
  description: object = {};
  /** Replaces each page of a history. */
  changeHistory: ((commits: readonly object[]) => readonly object[]) | undefined;
  /** The next answer waits for this promise. */
  delay: Promise<void> | undefined;
  /** The answers for the paths that match wait for this promise. */
  hold: { readonly paths: RegExp; readonly until: Promise<void> } | undefined;
  /** The organizations whose kernels are trusted. */
  readonly publishers = new Set<string>();
  /** Maps old names of repositories to their current ones. */
  readonly renamed = new Map<string, string>();
  /** These tokens get status 401 for everything, also for public repositories. */
  readonly expired = new Set<string>();
  /** A token gets status 403 for the paths that match. */
  forbidden: RegExp | undefined;
  /** Anonymous requests are told that the repository is gated. */
  isGated = false;
  /** Requests whose path matches get status 429, with the header `RateLimit` that names these seconds. */
  limit: { readonly paths: RegExp; readonly seconds: number } | undefined;
  /** If set, each large file is listed with this size. Its download sends 1 MiB of zeros, and then stalls. */
  pretendedBytes: number | undefined;
  readonly #target: string;
  readonly #server: Server;
  #stall: { readonly bytes: number; readonly until: Promise<void> } | undefined;

  private constructor(target: string) {
    this.#target = target;
    this.#server = createServer((request, response) => {
      this.#relay(request, response).catch(() => response.destroy());
    }).listen(0, '127.0.0.1');
  }

  /** `target` is the endpoint of a hub. */
  static async start(target: string): Promise<UpstreamRelay> {
    const relay = new UpstreamRelay(target);
    await once(relay.#server, 'listening');
    return relay;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Returns one line for each download so far: the name of the file, and the offset unless that is 0. */
  get downloads(): string[] {
    const files = this.requests.filter(({ path }) => path.includes('/resolve/'));
    const offsetOf = (range = '') => /^bytes=[1-9]\d*-/.exec(range)?.[0] ?? '';
    return files.map(({ path, range }) => `${path.split('/').at(-1)} ${offsetOf(range)}`.trim());
  }

  /** The next download stops after this many bytes, until the returned function is called. */
  stallAfter(bytes: number): () => void {
    const { promise: until, resolve } = Promise.withResolvers<void>();
    this.#stall = { bytes, until };
    return resolve;
  }

  /** Closes the connections of all running responses. */
  cutAll(): void {
    this.#server.closeAllConnections();
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }

  async #relay({ url: path = '', headers }: IncomingMessage, response: ServerResponse): Promise<void> {
    const { range, authorization } = headers;
    const asked = { path, range, token: authorization?.replace('Bearer ', '') };
    this.requests.push(asked);
    const { delay } = this;
    this.delay = undefined;
    await delay;
    if (this.hold?.paths.test(path)) await this.hold.until;
    if (this.failure === 'hang') return;
    if (this.failure === 'reset') return void response.destroy();
    if (this.failure !== undefined) return void response.writeHead(this.failure).end();
    if (this.#answerAsHub(asked, response)) return;
    if (this.failsDescriptions && path.includes('/revision/')) return void response.writeHead(400).end();
    for (const [old, current] of this.renamed)
      if (path.includes(`/models/${old}/`))
        return void response.writeHead(307, { location: path.replace(old, current) }).end();
    if (this.publishers.has(/^\/api\/organizations\/(.+)\/overview$/.exec(path)?.[1] ?? ''))
      return void response.end('{"trustedKernelPublisher":true}');
    const sent = { 'accept-encoding': 'identity', ...(range && { range }), ...(authorization && { authorization }) };
    const answer = await fetch(this.#target + path, { headers: sent });
    const kept = [...answer.headers].filter(([name]) => /^(?:content-range$|x-error-)/.test(name));
    const link = answer.headers.get('link')?.replace(this.#target, this.url);
    if (link !== undefined) kept.push(['link', link]);
    response.writeHead(answer.status, { ...Object.fromEntries(kept), 'x-xet-hash': 'of the upstream' });
    if (answer.ok && path.includes('/revision/'))
      response.end(JSON.stringify({ ...((await answer.json()) as object), ...this.description }));
    else if (answer.ok && path.endsWith('/refs')) response.end(this.#withTagObjects((await answer.json()) as Refs));
    else if (answer.ok && path.includes('/commits/') && this.changeHistory !== undefined)
      response.end(JSON.stringify(this.changeHistory((await answer.json()) as object[])));
    else if (answer.ok && path.includes('/resolve/')) await this.#sendFile(await answer.bytes(), response);
    else if (this.pretendedBytes === undefined) response.end(await answer.bytes());
    else response.end((await answer.text()).replace(/"size":\d{7,}/g, `"size":${this.pretendedBytes}`));
  }

  /** In Git, the target of a tag with a message is an object of its own. */
  #withTagObjects(refs: Refs): string {
    const tags = refs.tags.map((tag) => ({ ...tag, targetCommit: hash('sha1', tag.targetCommit) }));
    return JSON.stringify({ ...refs, tags });
  }

  /** Returns false if the request is for the upstream to answer. */
  #answerAsHub({ path, range = '', token = '' }: Relayed, response: ServerResponse): boolean {
    const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(range) ?? [];
    const isFile = path.includes('/resolve/');
    if (this.limit?.paths.test(path)) {
      const name = isFile ? 'resolvers' : 'api';
      const policy = { 'ratelimit-policy': `"fixed window";"${name}";q=500;w=300` };
      response.writeHead(429, { ratelimit: `"${name}";r=0;t=${this.limit.seconds}`, ...policy }).end();
    } else if (this.expired.has(token)) response.writeHead(401, { 'x-error-message': 'The token is expired' }).end();
    else if (token !== '' && this.forbidden?.test(path)) response.writeHead(403, { 'x-error-message': 'No SSO' }).end();
    else if (this.isGated && token === '') response.writeHead(401, { 'x-error-code': 'GatedRepo' }).end();
    else if (isFile && !(Number(last) - Number(first) < maxResponseBytes)) response.writeHead(400).end();
    else if (isFile && this.pretendedBytes !== undefined) {
      response.writeHead(206, { 'content-range': `bytes ${first}-${last}/${this.pretendedBytes}` });
      response.write(Buffer.alloc(2 ** 20));
    } else return false;
    return true;
  }

  async #sendFile(bytes: Uint8Array, response: ServerResponse): Promise<void> {
    const [stall, cutAfter] = [this.#stall, this.cutAfter];
    this.#stall = undefined;
    this.cutAfter = undefined;
    if (this.corrupts) bytes[0] = (bytes[0] ?? 0) ^ 1;
    if (cutAfter !== undefined) return void response.write(bytes.subarray(0, cutAfter), () => response.socket?.end());
    if (stall !== undefined) response.write(bytes.subarray(0, stall.bytes));
    await stall?.until;
    response.end(bytes.subarray(stall?.bytes ?? 0));
  }
}
