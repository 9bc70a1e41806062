/**
 * Reads repositories from huggingface.co, or from any other server of its API. failure.ts describes the errors.
 *
 *     const { id, commit } = await client.describe({ type: 'models', id: 'gpt2' }, 'main');
 *     for (const file of await client.listFiles({ type: 'models', id }, commit))
 *       await save(file.path, verified(file, client.download({ type: 'models', id }, commit, file)));
 */
import type { Dispatcher } from 'undici';
import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import type { Retrying, RetryPolicy } from '../../base/async/retry.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { openDispatcher } from '../../base/net/dispatcher.ts';
import type { Random } from '../../base/random.ts';
import { GiB } from '../../base/units.ts';
import { type HubFile, maxDocumentBytes, maxFiles } from '../../contracts/hub/documents.ts';
import { isCommitId, type RepositoryName, repositoryTypes } from '../../contracts/hub/layout.ts';
import { matches } from '../../contracts/hub/namespaces.ts';
import {
  type CommitInfo,
  parseCommits,
  parseIsTrusted,
  parseRefs,
  parseRevision,
  parseTree,
  type Refs,
  type RevisionInfo,
  readText,
} from './answers.ts';
import { headerOf, isTransient, refusal, type Subject, unreachable } from './failure.ts';
import { isThrottled, retryPatiently } from './limits.ts';
import { nextUrl, Requests, type Response } from './requests.ts';

export type HubClientOptions = {
  /** The value of `HF_ENDPOINT`, such as `https://huggingface.co`. */
  readonly endpoint: string;
  /** A function is called for each request, so that the token can be replaced. */
  readonly token?: string | (() => Promise<string>) | undefined;
  /** If set, only URLs that name one of these namespaces get the token. Each is in lower case, and may have a `*`. */
  readonly tokenNamespaces?: readonly string[] | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly retries?: RetryPolicy | undefined;
  /** By default, a call waits for up to ten minutes if the hub limits the rate. This ends it after `retries`. */
  readonly isImpatient?: boolean | undefined;
  /** An attempt fails if the hub sends nothing for this long. The default is 30 seconds. */
  readonly silenceMs?: number | undefined;
  /** Makes the connections instead of the default one, for example with other TLS settings. `close` destroys it. */
  readonly dispatcher?: Dispatcher | undefined;
  /**
   * Called before each request with the namespace in its URL, in lower case. That includes retries and redirects. If it
   * rejects, the request is not sent.
   */
  readonly checkNamespace?: ((namespace: string, options: CallOptions) => Promise<void>) | undefined;
  /** Is called after each attempt, with its error if it has failed. */
  readonly onAttempt?: ((error: unknown) => void) | undefined;
};

type DownloadOptions = CallOptions & {
  readonly from?: number;
  readonly retries?: RetryPolicy;
  /** From this offset on, the download waits for up to ten minutes after any failure that may pass. */
  readonly patientFrom?: number;
};

const defaultRetries: RetryPolicy = { maxAttempts: 5, firstPauseMs: 500, maxPauseMs: 8000 };

/**
 * The Hub's CDN refuses to send more than 50 GB in one response (`MAX_HTTP_DOWNLOAD_SIZE` of huggingface_hub). So every
 * request names its last byte, and stays within one such section of the file.
 */
const sectionBytes = 8 * GiB;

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
  readonly #dispatcher: Dispatcher;
  readonly #requests: Requests;

  constructor(options: HubClientOptions) {
    const { endpoint, token, tokenNamespaces, clock, silenceMs = 30_000 } = options;
    const url = URL.parse(endpoint);
    if (url === null || !/^https?:$/.test(url.protocol))
      throw new CopysetError('request.invalid', `${endpoint} is not the URL of a hub, such as https://huggingface.co`);
    this.endpoint = url.origin + url.pathname.replace(/(?<!\/)\/+$/, '');
    this.#options = options;
    const check = async (target: URL, call: CallOptions) => {
      const namespace = namespaceInUrl(target, this.endpoint);
      if (namespace !== undefined) await options.checkNamespace?.(namespace, call);
    };
    const getsToken = (target: URL) => {
      const namespace = namespaceInUrl(target, this.endpoint);
      return tokenNamespaces?.some((pattern) => namespace !== undefined && matches(pattern, namespace)) !== false;
    };
    const readToken = typeof token === 'function' ? token : async () => token || undefined;
    this.#dispatcher = options.dispatcher ?? openDispatcher({ silenceMs });
    const connection = { endpoint: this.endpoint, dispatcher: this.#dispatcher, clock, silenceMs };
    this.#requests = new Requests({ ...connection, readToken, getsToken, check });
  }

  /** Whether the hub has rejected the current token after a refusal. Requests are anonymous meanwhile. */
  isTokenRejected(): Promise<boolean> {
    return this.#requests.isTokenRejected();
  }

  /** Asks the hub about a token, with a single request. */
  async accepts(token: string): Promise<boolean> {
    return !(await this.#requests.askAboutToken(token));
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

  async listRefs(name: RepositoryName, options: CallOptions = {}): Promise<Refs> {
    const url = new URL(`${this.endpoint}/api/${name.type}/${name.id}/refs`);
    const what = `the branches and tags of ${name.id} at ${this.endpoint}`;
    return (await this.#getJson(url, { what, missing: 'RepoNotFound', ...options }, parseRefs)).value;
  }

  /** Yields the history of a revision, newest first. Rejects with `request.too_large` if it never ends. */
  async *listCommits(name: RepositoryName, revision: string, options: CallOptions = {}): AsyncGenerator<CommitInfo> {
    const request = { what: `the history of ${this.#what(name, revision)}`, missing: 'RevisionNotFound' } as const;
    let url = new URL(`${this.endpoint}/api/${name.type}/${name.id}/commits/${encodeURIComponent(revision)}`);
    for (let pages = 0; pages < maxPages; pages++) {
      const { value, next } = await this.#getJson(url, { ...request, ...options }, parseCommits);
      yield* value;
      if (next === undefined) return;
      url = next;
    }
    throw new CopysetError('request.too_large', `${request.what} has more than ${maxPages} pages`);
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
    { from = 0, signal, retries, patientFrom = Number.POSITIVE_INFINITY }: DownloadOptions = {},
  ): AsyncGenerator<Uint8Array> {
    const path = file.path.split('/').map(encodeURIComponent).join('/');
    const folder = name.type === 'models' ? '' : `${name.type}/`;
    const url = new URL(`${this.endpoint}/${folder}${name.id}/resolve/${commit}/${path}`);
    const what = `${file.path} of ${this.#what(name, commit)}`;
    const retrying = this.#retrying({ signal }, retries);
    for (let at = from; at < file.size;) {
      const begin = async () => {
        const chunks = this.#readSection(url, { from: at, size: file.size }, { what, signal });
        return { chunks, first: await chunks.next() };
      };
      const { chunks, first } = await retryPatiently(
        begin,
        retrying,
        at >= patientFrom ? isTransient : this.#worthWaiting,
      );
      try {
        for (let next = first; !next.done; next = await chunks.next()) {
          at += next.value.byteLength;
          yield next.value;
        }
      } catch (error) {
        if (!isTransient(error)) throw error;
        await retrying.clock.sleep(retrying.random.float() * retrying.policy.firstPauseMs, retrying);
      } finally {
        await chunks.return();
      }
    }
  }

  /** Closes all connections. Calls that are still running fail. */
  close(): Promise<void> {
    return this.#dispatcher.destroy();
  }

  /** Yields at least one byte, or throws. */
  async *#readSection(url: URL, { from, size }: { from: number; size: number }, call: CallOptions & { what: string }) {
    const { what } = call;
    using abort = new LinkedAbort(call.signal);
    const to = Math.min(size, from - (from % sectionBytes) + sectionBytes);
    const headers = { range: `bytes=${from}-${to - 1}` };
    try {
      const request = { what, missing: 'EntryNotFound', headers, signal: abort.signal } as const;
      const response = await this.#requests.get(url, request, (whole) => whole);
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
      if (at < to) throw unreachable(what, `the response has ended after ${at} of ${size} bytes`);
      this.#options.onAttempt?.(undefined);
    } catch (error) {
      this.#options.onAttempt?.(error);
      throw error;
    }
  }

  #getJson<T>(url: URL, request: Subject & CallOptions, parse: (text: string, what: string) => T) {
    const { onAttempt } = this.#options;
    const read = async (response: Response) => {
      const value = parse(await readText(response.body, request.what), request.what);
      const link = /<([^<>]+)>\s*;\s*rel="?next\b/.exec(headerOf(response.headers, 'link'))?.[1];
      return { value, next: link === undefined ? undefined : nextUrl(response.url, link, request) };
    };
    const attempt = async () => {
      try {
        const page = await this.#requests.get(url, request, read);
        onAttempt?.(undefined);
        return page;
      } catch (error) {
        onAttempt?.(error);
        throw error;
      }
    };
    return retryPatiently(attempt, this.#retrying(request), this.#worthWaiting);
  }

  readonly #worthWaiting = (error: unknown): error is CopysetError =>
    this.#options.isImpatient !== true && isThrottled(error);

  #retrying({ signal }: CallOptions, policy = this.#options.retries ?? defaultRetries): Retrying {
    const { clock, random } = this.#options;
    return { policy, clock, random, isTransient, isOver: () => false, signal };
  }

  #what({ id }: RepositoryName, revision: string): string {
    return `${id}@${revision} at ${this.endpoint}`;
  }
}
