/**
 * Sends requests: addresses and signs them, finds the region of a bucket, limits the number of connections, retries,
 * and converts error responses.
 */
import { anySignal, type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { parseRetryAfter, retry, wasGivenUp } from '../../../base/async/retry.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { BodyReader, type BodyRequest } from '../../../base/net/body-reader.ts';
import { isDirect, openDispatcher } from '../../../base/net/dispatcher.ts';
import type { ProxyVariables } from '../../../base/net/proxy.ts';
import type { Random } from '../../../base/random.ts';
import { uriEncode } from '../../../contracts/s3/sigv4/canonical.ts';
import { type HeaderPair, signHeaders } from '../../../contracts/s3/sigv4/sign.ts';
import {
  defaultS3ClientLimits,
  type S3Body,
  type S3ClientLimits,
  type S3ClientOptions,
  type S3CredentialSource,
  type S3Credentials,
} from '../client.ts';
import { type Endpoint, inRegion, locate, parseEndpoint } from './endpoint.ts';
import { type ExchangeOptions, exchange, type Transport } from './exchange.ts';
import { Patience } from './patience.ts';
import { notingErrors, payloadOf } from './payload.ts';
import { isTransient, redirectOf, responseError, type S3Response } from './response.ts';
import { Turns } from './turns.ts';
import { findText, type XmlNode } from './xml.ts';

export type S3Request = {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  readonly bucket?: string;
  readonly key?: string;
  /** Undefined values are omitted. */
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly headers?: readonly HeaderPair[];
  readonly body?: S3Body;
  /** The digest of the body, if the caller has it. */
  readonly sha256?: Uint8Array | undefined;
  readonly beforeSend?: (() => void) | undefined;
  /** An error code of S3 after which this request must not be repeated. */
  readonly endsWith?: string;
  /** Such a request is not repeated at all. */
  readonly isTrial?: boolean;
  /** A status other than 2xx whose response the caller reads. */
  readonly accepts?: number;
};

/** Where the requests for a bucket go, and the region for which they are signed. */
type Route = { readonly region: string; readonly endpoint: Endpoint };

/** What one attempt is sent with. */
type Access = Route & { readonly credentials: S3Credentials | undefined };

/** Amazon closes a connection after about 20 seconds without a request. */
const idleMs = 15_000;

export class RequestSender {
  readonly region: string;
  readonly #endpoint: Endpoint;
  /** The buckets that have turned out to be in another region. */
  readonly #routes = new Map<string, Route>();
  readonly #ownHeaders: readonly HeaderPair[];
  readonly #fences: S3ClientOptions['fences'];
  readonly #credentials: S3CredentialSource | undefined;
  readonly #environment: ProxyVariables | undefined;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #limits: S3ClientLimits;
  readonly #transport: Transport;
  readonly #connections: Semaphore;
  readonly #closed = new AbortController();
  readonly #bodies: BodyReader;
  readonly #onWait: S3ClientOptions['onWait'];
  readonly #patience: Patience;
  readonly #turns: Turns | undefined;

  constructor(options: S3ClientOptions) {
    const { credentials, clock, random, region = 'us-east-1', environment } = options;
    this.region = region;
    this.#endpoint = parseEndpoint(options.endpoint, options.addressing);
    this.#ownHeaders = options.userAgent === undefined ? [] : [['user-agent', options.userAgent]];
    this.#fences = options.fences;
    this.#onWait = options.onWait;
    this.#credentials = credentials && sourceOf(credentials);
    this.#environment = environment;
    this.#clock = clock;
    this.#random = random;
    this.#limits = { ...defaultS3ClientLimits, ...options.limits };
    const { maxConnections, maxWaiting, stallTimeoutMs, maxDocumentBytes } = this.#limits;
    const { trustedAuthorities: ca, trustsAnyCertificate, clientCertificate } = options;
    const tls = { ca, ...clientCertificate, rejectUnauthorized: !trustsAnyCertificate };
    const dispatcher = openDispatcher({ silenceMs: stallTimeoutMs, idleMs, maxConnections, tls, environment });
    this.#transport = { dispatcher, clock, stallTimeoutMs, maxDocumentBytes };
    this.#patience = new Patience(this.#limits, clock);
    this.#bodies = new BodyReader(stallTimeoutMs);
    this.#connections = new Semaphore(`requests to ${this.#endpoint.authority}`, maxConnections, maxWaiting);
    this.#turns = options.usesBatches ? new Turns(this.authority, this.#limits) : undefined;
  }

  /** The host and port of the endpoint. */
  get authority(): string {
    return this.#endpoint.authority;
  }

  /** Sends the request and returns the result of `read`. If the response body is cut off, the request is retried. */
  send<T>(request: S3Request, read: (response: S3Response) => Promise<T>, options: CallOptions = {}): Promise<T> {
    const readAndRelease = (response: S3Response) => read(response).finally(() => response.release());
    return this.#retry(request, readAndRelease, options);
  }

  /** Returns the response before its body is read; the caller must read or release it. */
  open(request: S3Request, options: CallOptions = {}): Promise<S3Response> {
    const keep = async (response: S3Response) => {
      response.expectReader();
      return response;
    };
    return this.#retry(request, keep, options);
  }

  /**
   * A fast path that reads a successful response directly into its destination buffer. Returns undefined if that is not
   * possible. The caller then falls back to `send`, which retries or reports the error.
   */
  async readBody(
    request: S3Request,
    { signal, from, take }: Pick<BodyRequest, 'signal' | 'from' | 'take'>,
  ): Promise<Uint8Array | undefined> {
    if (this.#endpoint.isSecure) return undefined;
    const both = anySignal(signal, this.#closed.signal);
    using _ = await this.#connections.acquire(1, { signal: both });
    // `send` retries if the credentials cannot be read.
    const access = await this.#accessTo(request).catch(throwIfBug);
    if (access === undefined) return undefined;
    const outgoing = this.#outgoing(request, access);
    if (!isDirect(new URL(outgoing.origin), this.#environment)) return undefined;
    const body = await this.#bodies.read({ ...outgoing, from, take, signal: both });
    if (body !== undefined) this.#patience.noteAnswer();
    return body;
  }

  /** Sends the request and discards the response body. */
  do(request: S3Request, options: CallOptions = {}): Promise<void> {
    return this.send(request, (response) => response.discard(), options);
  }

  /**
   * Sends the request and returns its XML response. An `<Error>` document throws even if the status is 200, which can
   * happen with CopyObject and CompleteMultipartUpload.
   */
  document<Root extends XmlNode = XmlNode>(
    request: S3Request,
    options: CallOptions = {},
    parse?: (bytes: Uint8Array) => Root,
  ): Promise<Root> {
    return this.send(
      request,
      async (response) => {
        const root = await response.document(parse);
        if (root.name === 'Error') throw this.#errorFrom(request, response, root);
        return root;
      },
      options,
    );
  }

  close(): void {
    this.#closed.abort(new CopysetError('closed', `the client of ${this.#endpoint.authority} is closed`));
    void this.#transport.dispatcher.destroy();
    this.#bodies.close();
  }

  async #retry<T>(request: S3Request, read: (response: S3Response) => Promise<T>, options: CallOptions): Promise<T> {
    const signal = anySignal(options.signal, this.#closed.signal);
    let cuts = 0;
    let hasWaited = false;
    const ofSource = new Set<unknown>();
    const watched = request.body === undefined ? request : { ...request, body: notingErrors(request.body, ofSource) };
    const isOver = (error: CopysetError, attempts: number) => {
      if (signal.aborted || request.isTrial) return true;
      if (request.endsWith !== undefined && error.details.s3 === request.endsWith) return true;
      const isOfSource = ofSource.has(error);
      if (isOfSource && wasGivenUp(error)) return true;
      if (error.code === 'closed' && !isOfSource) cuts += 1;
      if (attempts < this.#limits.maxAttempts) return false;
      if (isOfSource || !this.#patience.waitsFor(error)) return true;
      hasWaited = true;
      this.#onWait?.(error);
      return false;
    };
    const attempt = async () => read(await this.#attempt(watched, { signal, holdsBody: cuts >= 2 }));
    try {
      const retrying = { policy: this.#limits, clock: this.#clock, random: this.#random, isTransient, isOver, signal };
      const run = () => retry(attempt, retrying);
      return await (this.#turns === undefined || request.isTrial ? run() : this.#turns.run(run, { signal }));
    } catch (error) {
      if (hasWaited) this.#patience.noteWaitInVain(error);
      throw error;
    }
  }

  /** Repeats a refused request at once if the region or the credentials have turned out to be outdated. */
  async #attempt(request: S3Request, attempt: Omit<ExchangeOptions, 'onRelease'>): Promise<S3Response> {
    const { signal } = attempt;
    for (let corrections = 0; ; corrections++) {
      const permit = await this.#connections.acquire(1, { signal });
      let access: Access | undefined;
      try {
        access = await raceAbort(this.#accessTo(request), signal);
        return await this.#exchange(request, access, { ...attempt, onRelease: () => permit.release() });
      } catch (error) {
        permit.release();
        // The region and the credentials can each be wrong once.
        if (access === undefined || corrections === 2) throw error;
        if (!(this.#follow(request, access, error) || (await raceAbort(this.#renew(access, error), signal))))
          throw error;
      }
    }
  }

  async #accessTo({ bucket = '' }: S3Request): Promise<Access> {
    const credentials = await this.#credentials?.current();
    const { region, endpoint } = this.#routes.get(bucket) ?? { region: this.region, endpoint: this.#endpoint };
    return { region, endpoint, credentials };
  }

  /** Notes the region to which a refusal redirects, and returns whether it is news. */
  #follow({ bucket }: S3Request, used: Route, error: unknown): boolean {
    const region = redirectOf(error);
    if (bucket === undefined || region === undefined) return false;
    const endpoint = inRegion(this.#endpoint, region);
    if (region === used.region && endpoint.host === used.endpoint.host) return false;
    this.#routes.set(bucket, { region, endpoint });
    return true;
  }

  /**
   * Returns whether there are other credentials now. Amazon refuses an expired token with 400, and MinIO with 403. A
   * response to HEAD says no more than that.
   */
  async #renew({ credentials }: Access, error: unknown): Promise<boolean> {
    if (credentials === undefined || !isCopysetError(error, 'access.denied', 'request.invalid')) return false;
    // If no credentials can be read, the refusal is the more useful error.
    const renewed = await this.#credentials?.renew(credentials).catch(throwIfBug);
    return renewed !== undefined && keyParts.some((part) => renewed[part] !== credentials[part]);
  }

  /** Sends the request once. Throws if the status is not 2xx. */
  async #exchange(request: S3Request, access: Access, options: ExchangeOptions): Promise<S3Response> {
    const response = await exchange(this.#outgoing(request, access), this.#transport, options);
    // A 5xx may come from a proxy whose service is gone. But a response to HEAD cannot say that it means SlowDown.
    if (response.status < 500 || request.method === 'HEAD') this.#patience.noteAnswer();
    if ((response.status >= 200 && response.status < 300) || response.status === request.accepts) return response;
    try {
      const document = request.method === 'HEAD' ? undefined : await errorDocument(response);
      throwIfAborted(options.signal);
      throw this.#errorFrom(request, response, document);
    } finally {
      response.release();
    }
  }

  #errorFrom(request: S3Request, response: S3Response, document: XmlNode | undefined): CopysetError {
    const lost = this.#fences?.has(request.bucket ?? '') === true ? lostLockError(document) : undefined;
    return lost ?? errorFrom(request, response, { document, endpoint: this.#endpoint.authority });
  }

  #outgoing(request: S3Request, { endpoint, region, credentials }: Access) {
    const { isSecure, port } = endpoint;
    const { method } = request;
    const { host, authority, path } = locate(endpoint, request.bucket, request.key);
    const payload = payloadOf(request, isSecure || credentials === undefined);
    const target = path + queryText(request.query ?? {});
    const fence = fenceHeaders(request, this.#fences?.get(request.bucket ?? ''));
    const headers = joinHeaders([['host', authority], ...payload.headers, ...fence, ...(request.headers ?? [])]);
    const signing = { atMs: this.#clock.wallMs(), payloadHash: payload.hash };
    const signed =
      credentials && signHeaders({ method, target, headers }, { ...signing, signer: { ...credentials, region } });
    request.beforeSend?.();
    return {
      origin: `${isSecure ? 'https' : 'http'}://${host.includes(':') ? `[${host}]` : host}:${port}`,
      authority: this.#endpoint.authority,
      host,
      port,
      method,
      target,
      // Proxies may change a User-Agent, so it is not signed.
      headers: [...(signed?.headers ?? headers), ...this.#ownHeaders],
      bytes: payload.bytes,
      body: () => payload.open(signed?.seed),
    };
  }
}

const keyParts = ['accessKeyId', 'secretAccessKey', 'sessionToken'] as const;

function sourceOf(credentials: S3Credentials | S3CredentialSource): S3CredentialSource {
  return 'current' in credentials ? credentials : { current: async () => credentials, renew: async () => credentials };
}

const fenceHeader = 'x-amz-meta-copyset-lock';

/** Requests with other parameters change tags or settings. The store refuses a token on those. */
const fencedParameters: readonly string[] = ['delete', 'partNumber', 'uploadId', 'uploads', 'versionId'];
const fencedExtensions = ['copyset-commit', 'copyset-copy', 'copyset-put'];

type FencedRequest = { readonly method: string; readonly key?: string; readonly query?: object };

/** Adds the fencing token of a lock to the writes that Copyset can fence. See docs/locks.md. */
function fenceHeaders({ method, key, query = {} }: FencedRequest, fence: string | undefined): HeaderPair[] {
  if (fence === undefined || method === 'GET' || method === 'HEAD') return [];
  if (fencedExtensions.some((name) => name in query)) return [[fenceHeader, fence]];
  const isOnObjects = key !== undefined || 'delete' in query;
  return isOnObjects && Object.keys(query).every((name) => fencedParameters.includes(name))
    ? [[fenceHeader, fence]]
    : [];
}

/**
 * Returns an error if the store has refused the token. Its code is `conflict`, because callers take
 * `precondition_failed` to mean that the object has changed.
 */
function lostLockError(document: XmlNode | undefined): CopysetError | undefined {
  if (document === undefined || findText(document, 'Condition') !== fenceHeader) return undefined;
  const hint = 'take the lock again; to write without the lock of `copyset lock`, unset COPYSET_LOCKS';
  return new CopysetError('conflict', findText(document, 'Message') ?? 'The lock is no longer held', {
    details: { what: 'lock', hint },
  });
}

/** Merges headers with the same name, in order. So `aws-chunked` precedes the object's own Content-Encoding. */
function joinHeaders(pairs: readonly HeaderPair[]): HeaderPair[] {
  const values = new Map<string, string>();
  for (const [name, value] of pairs) values.set(name, values.has(name) ? `${values.get(name)},${value}` : value);
  return [...values];
}

function queryText(query: NonNullable<S3Request['query']>): string {
  const pairs = Object.entries(query).filter((pair): pair is [string, string] => pair[1] !== undefined);
  const encoded = pairs.map(([name, value]) => `${name}=${uriEncode(value, { keepSlash: false })}`);
  return encoded.length === 0 ? '' : `?${encoded.join('&')}`;
}

/** Undefined if the response is not an S3 error document, for example a proxy's error page. */
async function errorDocument(response: S3Response): Promise<XmlNode | undefined> {
  try {
    const root = await response.document();
    return root.name === 'Error' ? root : undefined;
  } catch (error) {
    throwIfBug(error);
    return undefined; // the status is sufficient
  }
}

function errorFrom(
  request: S3Request,
  response: S3Response,
  { document, endpoint }: { readonly document: XmlNode | undefined; readonly endpoint: string },
): CopysetError {
  const path = [request.bucket, request.key].filter((part) => part !== undefined).join('/');
  return responseError({
    requestName: `${request.method} /${path}`,
    endpoint,
    bucket: request.bucket,
    status: response.status,
    s3Code: (document && findText(document, 'Code')) ?? impliedCode(response),
    message: (document && findText(document, 'Message')) ?? '',
    retryAfterMs: parseRetryAfter(response.header('retry-after'), response.header('date')),
    region: response.header('x-amz-bucket-region') ?? (document && findText(document, 'Region')),
    storeCode: response.header('x-copyset-error'),
  });
}

/** A response to HEAD has no document. At Amazon, status 503 usually means SlowDown. */
function impliedCode(response: S3Response): string {
  return response.status === 503 && response.header('server') === 'AmazonS3' ? 'SlowDown' : '';
}
