/**
 * Reads repositories from huggingface.co, or from any other server of its API. failure.ts describes the errors.
 *
 *     const { id, commit } = await client.describe({ type: 'models', id: 'gpt2' }, 'main');
 *     for (const file of await client.listFiles({ type: 'models', id }, commit))
 *       await save(file.path, verified(file, client.download({ type: 'models', id }, commit, file)));
 */
import type { Dispatcher } from 'undici';
import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import { pauseAfter, type RetryPolicy, retry } from '../../base/async/retry.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { type HubFile, maxDocumentBytes, maxFiles } from '../../contracts/hub/documents.ts';
import { isCommitId, type RepositoryName, repositoryTypes } from '../../contracts/hub/layout.ts';
import { matches } from '../../contracts/hub/namespaces.ts';
import { parseBranches, parseIsTrusted, parseRevision, parseTree, type RevisionInfo, readText } from './answers.ts';
import { headerOf, isTransient, refusal, type Subject, unreachable } from './failure.ts';
import { nextUrl, Requests } from './requests.ts';

export type HubClientOptions = {
  /** The value of `HF_ENDPOINT`, such as `https://huggingface.co`. */
  readonly endpoint: string;
  readonly token?: string | undefined;
  /** If set, only URLs that name one of these namespaces get the token. Each is in lower case, and may have a `*`. */
  readonly tokenNamespaces?: readonly string[] | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly retries?: RetryPolicy | undefined;
  /** An attempt fails if the hub sends nothing for this long. The default is 30 seconds. */
  readonly silenceMs?: number | undefined;
  /** Makes the connections instead of the default agent, for example with other TLS settings. `close` destroys it. */
  readonly agent?: Dispatcher | undefined;
  /**
   * Called before each request with the namespace in its URL, in lower case. That includes retries and redirects. If it
   * rejects, the request is not sent.
   */
  readonly checkNamespace?: ((namespace: string, options: CallOptions) => Promise<void>) | undefined;
  /** Is called after each attempt, with its error if it has failed. */
  readonly onAttempt?: ((error: unknown) => void) | undefined;
};

const defaultRetries: RetryPolicy = { maxAttempts: 5, firstPauseMs: 500, maxPauseMs: 60_000 };

/** The Hub has 1,000 entries on a page. The limit leaves room for folders, and for smaller pages. */
const maxPages = 5000;

const types = repositoryTypes.join('|');
/** The paths of the API, and those of files. The paths of a CDN name no namespace. */
const namespacePaths = [
  // Harmless pattern: It is anchored, and its computed parts are fixed words.
  new RegExp(`^/api/(?:resolve-cache/)?(?:${types}|organizations)/([^/]+)`),
  // Harmless pattern: It is anchored, and its computed parts are fixed words.
  new RegExp(`^(?:/(?:${types}))?/([^/]+)(?:/[^/]+)?/resolve/`),
];

function namespaceInUrl({ pathname }: URL, endpoint: string): string | undefined {
  const prefix = new URL(endpoint).pathname.replace(/\/$/, '');
  const encoded = pathname.startsWith(`${prefix}/`) ? pathname.slice(prefix.length) : pathname;
  const path = encoded.replace(/%[0-7][0-9a-f]/gi, decodeURIComponent);
  return namespacePaths.map((pattern) => pattern.exec(path)?.[1]?.toLowerCase()).find(Boolean);
}

export class HubClient {
  readonly endpoint: string;
  readonly #options: HubClientOptions;
  readonly #requests: Requests;

  constructor(options: HubClientOptions) {
    const { endpoint, token, tokenNamespaces, silenceMs = 30_000 } = options;
    const url = URL.parse(endpoint);
    if (url === null || !/^https?:$/.test(url.protocol))
      throw new CopysetError('request.invalid', `${endpoint} is not the URL of a hub, such as https://huggingface.co`);
    this.endpoint = url.origin + url.pathname.replace(/(?<!\/)\/+$/, '');
    this.#options = options;
    const check = async (target: URL, call: CallOptions) => {
      const namespace = namespaceInUrl(target, this.endpoint);
      if (namespace !== undefined) await options.checkNamespace?.(namespace, call);
    };
    const tokenFor = (target: URL) => {
      const namespace = namespaceInUrl(target, this.endpoint);
      const isListed = tokenNamespaces?.some((pattern) => namespace !== undefined && matches(pattern, namespace));
      return isListed === false ? undefined : token || undefined;
    };
    this.#requests = new Requests({ origin: url.origin, tokenFor, silenceMs, check }, options.agent);
  }

  /** Resolves a branch, a tag or a commit id. */
  async describe(name: RepositoryName, revision: string, options: CallOptions = {}): Promise<RevisionInfo> {
    const what = this.#what(name, revision);
    // A URL cannot have such a segment.
    if (/^\.{0,2}$/.test(revision)) throw refusal('RevisionNotFound', what);
    const url = new URL(`${this.endpoint}/api/${name.type}/${name.id}/revision/${encodeURIComponent(revision)}`);
    const missing = revision === 'main' ? 'RepoNotFound' : 'RevisionNotFound';
    const info = (await this.#getJson(url, { what, missing, ...options }, parseRevision)).value;
    if (isCommitId(revision) && info.commit !== revision) throw refusal('RevisionNotFound', what);
    return info;
  }

  async listBranches(name: RepositoryName, options: CallOptions = {}) {
    const url = new URL(`${this.endpoint}/api/${name.type}/${name.id}/refs`);
    const what = `the branches of ${name.id} at ${this.endpoint}`;
    return (await this.#getJson(url, { what, missing: 'RepoNotFound', ...options }, parseBranches)).value;
  }

  /** Whether the hub trusts the kernels of an organization. Rejects with `RepoNotFound` for any other namespace. */
  async isTrustedPublisher(namespace: string, options: CallOptions = {}): Promise<boolean> {
    const url = new URL(`${this.endpoint}/api/organizations/${namespace}/overview`);
    const what = `the organization ${namespace} at ${this.endpoint}`;
    return (await this.#getJson(url, { what, missing: 'RepoNotFound', ...options }, parseIsTrusted)).value;
  }

  /** Lists all files of a commit, sorted by path. Rejects with `request.too_large` above `maxFiles`. */
  async listFiles(name: RepositoryName, commit: string, options: CallOptions = {}): Promise<HubFile[]> {
    const request = { what: this.#what(name, commit), missing: 'RevisionNotFound', ...options } as const;
    const files = new Map<string, HubFile>();
    let url = new URL(`${this.endpoint}/api/${name.type}/${name.id}/tree/${commit}?recursive=true&expand=false`);
    for (let pages = 1, pathBytes = 0; ; pages++) {
      const { value, next } = await this.#getJson(url, request, parseTree);
      for (const file of value) {
        files.set(file.path, file);
        pathBytes += file.path.length;
      }
      if (files.size > maxFiles || pathBytes > maxDocumentBytes || pages > maxPages)
        throw new CopysetError('request.too_large', `${request.what} has too many files; the limit is ${maxFiles}`);
      if (next === undefined) return [...files.values()].sort((left, right) => (left.path < right.path ? -1 : 1));
      url = next;
    }
  }

  /**
   * Yields the bytes of a file from the offset `from` to its listed size, and resumes after a broken connection. Only
   * attempts without progress count against the limit of retries. The bytes are not verified: see verify.ts.
   */
  async *download(
    name: RepositoryName,
    commit: string,
    file: HubFile,
    { from = 0, signal }: CallOptions & { readonly from?: number } = {},
  ): AsyncGenerator<Uint8Array> {
    const { clock, random, onAttempt, retries: policy = defaultRetries } = this.#options;
    const path = file.path.split('/').map(encodeURIComponent).join('/');
    const folder = name.type === 'models' ? '' : `${name.type}/`;
    const url = new URL(`${this.endpoint}/${folder}${name.id}/resolve/${commit}/${path}`);
    const what = `${file.path} of ${this.#what(name, commit)}`;
    for (let at = from, attempts = 1; at < file.size; attempts++) {
      try {
        for await (const chunk of this.#readRest(url, { from: at, size: file.size }, { what, signal })) {
          at += chunk.byteLength;
          attempts = 1;
          yield chunk;
        }
        onAttempt?.(undefined);
      } catch (error) {
        onAttempt?.(error);
        if (!isTransient(error) || attempts >= policy.maxAttempts) throw error;
        const pauseMs = pauseAfter(error, attempts, { policy, random });
        if (pauseMs === undefined) throw error;
        await clock.sleep(pauseMs, { signal });
      }
    }
  }

  /** Closes all connections. Calls that are still running fail. */
  close(): Promise<void> {
    return this.#requests.close();
  }

  async *#readRest(url: URL, { from, size }: { from: number; size: number }, call: CallOptions & { what: string }) {
    const { what } = call;
    using abort = new LinkedAbort(call.signal);
    const headers = from === 0 ? {} : { range: `bytes=${from}-` };
    const response = await this.#requests.get(url, { what, missing: 'EntryNotFound', headers, signal: abort.signal });
    // A server may ignore the range, and send the whole file.
    const start = /^bytes (\d+)-/.exec(headerOf(response.headers, 'content-range'))?.[1];
    let at = response.status === 206 ? Number(start) : 0;
    if (!(at <= from)) {
      abort.abort(undefined);
      throw unreachable(what, 'the hub has sent another range than the requested one', { isFinal: true });
    }
    for await (const chunk of response.body) {
      const wanted = chunk.subarray(Math.max(0, from - at));
      at += chunk.byteLength;
      if (at > size)
        throw new CopysetError('request.digest_mismatch', `The hub sends more than the ${size} bytes of ${what}`);
      if (wanted.byteLength > 0) yield wanted;
    }
    if (at < size) throw unreachable(what, `the response has ended after ${at} of ${size} bytes`);
  }

  #getJson<T>(url: URL, request: Subject & CallOptions, parse: (text: string, what: string) => T) {
    const { clock, random, onAttempt, retries: policy = defaultRetries } = this.#options;
    const attempt = async () => {
      try {
        const response = await this.#requests.get(url, request);
        const value = parse(await readText(response.body, request.what), request.what);
        const link = /<([^<>]+)>\s*;\s*rel="?next\b/.exec(headerOf(response.headers, 'link'))?.[1];
        const next = link === undefined ? undefined : nextUrl(response.url, link, request);
        onAttempt?.(undefined);
        return { value, next };
      } catch (error) {
        onAttempt?.(error);
        throw error;
      }
    };
    return retry(attempt, { policy, clock, random, isTransient, isOver: () => false, signal: request.signal });
  }

  #what({ id }: RepositoryName, revision: string): string {
    return `${id}@${revision} at ${this.endpoint}`;
  }
}
