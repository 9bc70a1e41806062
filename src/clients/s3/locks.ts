/** The client of Copyset's locks, which the package exports as `copyset/locks`. See docs/locks.md. */
import { hostname } from 'node:os';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { fromUtf8 } from '../../base/bytes.ts';
import { systemClock as clock, deadline } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { systemRandom as random } from '../../base/random.ts';
import { newId } from '../../contracts/storage/ids.ts';
import type { S3ClientOptions } from './client.ts';
import { RequestSender, type S3Request } from './wire/request-sender.ts';
import { isTransient } from './wire/response.ts';

export type LockClientOptions = Omit<S3ClientOptions, 'endpoint' | 'clock' | 'random' | 'limits' | 'fences'> & {
  /** The URL of the S3 API. With several nodes or sites, the client changes to the next one if one fails. */
  readonly endpoint: string | readonly string[];
};

/** A grant of a lock. `fence` is the value of the header `x-amz-meta-copyset-lock`, and `ttl` is in seconds. */
export type Grant = {
  readonly name: string;
  readonly token: number;
  readonly fence: string;
  readonly holder?: string;
  readonly ttl: number;
  readonly acquiredAt: string;
};

/** A lock that is renewed in the background until it is released or lost. */
export type Lock = AsyncDisposable &
  Grant & {
    /** Add this to the metadata of a write, and the store refuses the write if the lock was lost. */
    readonly metadata: { readonly 'copyset-lock': string };
    /** Aborts if the lock was lost, or could not be renewed for three quarters of its TTL. Stop working then. */
    readonly signal: AbortSignal;
    /** Never rejects. If the store cannot be reached, the lock expires by itself. */
    release(): Promise<void>;
  };

export type AcquireOptions = CallOptions & {
  /** How long the lock outlives a holder that has crashed: 1 to 60 whole seconds. The default is 30 seconds. */
  readonly ttlMs?: number | undefined;
  /** How long to wait for the lock. By default there is no limit; 0 makes one attempt. */
  readonly waitMs?: number | undefined;
  /** How long the store may be unavailable without a break. The default is `waitMs`, or a minute without that. */
  readonly maxOutageMs?: number | undefined;
  /** Describes the holder in listings. The default is the host name and the process id. */
  readonly label?: string | undefined;
  /** Receives the reason for each failed attempt while the client waits. */
  readonly onWait?: ((reason: CopysetError) => void) | undefined;
};

export type LockClient = Disposable & {
  /**
   * Waits while the lock is held or the store is unavailable. After `waitMs` or `maxOutageMs`, it rejects with the last
   * reason, which is `conflict` if the lock is held. Waiting clients are served in no particular order.
   */
  acquire(bucket: string, name: string, options?: AcquireOptions): Promise<Lock>;
  /** Lists the locks that are held, sorted by name. */
  list(bucket: string, options?: CallOptions & { readonly prefix?: string }): AsyncIterable<Grant>;
  /** Closes the connections. Locks that were not released are lost. */
  close(): void;
};

/** The parts of the TTL after which a holder renews its lock, gives up one request, and gives up the lock. */
const shares = { renewal: 0.2, request: 0.25, loss: 0.75 } as const;
/** With the default TTL, a holder thus outlasts any outage of 20 seconds, such as a failover. */
const maxRenewalPauseMs = 2_000;
const pausesMs = { first: 20, max: 500, afterFailedRenewal: 100 } as const;
const minAcquireTimeoutMs = 5_000;
/** A request may wait 20 seconds in its team's queue, and a repeated one starts at the back. */
const queuedTimeoutMs = 25_000;
const defaultMaxOutageMs = 60_000;
const listTimeoutMs = 30_000;
const maxReplyBytes = 8 * 2 ** 20;

export function connectLocks(options: LockClientOptions): LockClient {
  // Renewals have their own connections, so that they never wait behind attempts to get other locks.
  const [asking, holding] = [new Endpoints(options), new Endpoints(options)];
  const close = () => {
    asking.close();
    holding.close();
  };
  return {
    acquire: async (bucket, name, call = {}) => {
      const granted = await waitForGrant(asking, { bucket, key: name }, call);
      holding.follow(asking);
      return hold(holding, bucket, granted);
    },
    list: async function* (bucket, { prefix, signal } = {}) {
      let after: string | undefined;
      do {
        const request = { method: 'GET', bucket, query: { 'copyset-locks': '', prefix, after } } as const;
        const page = await asking.sendToAny<{ locks: Grant[]; next?: string }>(request, listTimeoutMs, { signal });
        yield* page.locks;
        after = page.next;
      } while (after !== undefined);
    },
    close,
    [Symbol.dispose]: close,
  };
}

/** The TTL began no earlier than `sentMs`, which is the monotonic time before the request was sent. */
type Granted = { readonly grant: Grant; readonly sentMs: number };

async function waitForGrant(endpoints: Endpoints, path: { bucket: string; key: string }, options: AcquireOptions) {
  const { ttlMs = 30_000, waitMs = Number.POSITIVE_INFINITY, label = `${hostname()}:${process.pid}`, signal } = options;
  if (path.key === '') throw new CopysetError('request.invalid', 'the name of a lock must not be empty');
  // The id makes it safe to repeat a request whose reply was lost.
  const query = { 'copyset-lock': '', ttl: String(ttlMs / 1000), holder: `${label}:${newId(random)}` };
  const request = { method: 'POST', ...path, query } as const;
  const { maxOutageMs = options.waitMs ?? defaultMaxOutageMs } = options;
  let answeredMs = clock.monotonicMs();
  const endMs = answeredMs + waitMs;
  let patienceMs = 0;
  for (let pauseMs: number = pausesMs.first; ; pauseMs = Math.min(pausesMs.max, 1.5 * pauseMs)) {
    const sentMs = clock.monotonicMs();
    try {
      const timeoutMs = Math.max(minAcquireTimeoutMs, ttlMs * shares.request);
      const grant = await (patienceMs > timeoutMs
        ? endpoints.send<Grant>(request, patienceMs, { signal })
        : endpoints.sendToAny<Grant>(request, timeoutMs, { signal }));
      if (clock.monotonicMs() - sentMs < ttlMs * shares.request) return { grant, sentMs };
      // A slow reply has used up much of the TTL, so the lock is renewed before it is used.
      const renewedMs = clock.monotonicMs();
      await endpoints.send(onGrant('PUT', path.bucket, grant), ttlMs * shares.loss, { signal }).catch(asConflict);
      return { grant, sentMs: renewedMs };
    } catch (error) {
      throwIfAborted(signal);
      const mayPass = isCopysetError(error, 'conflict') || isTransient(error);
      if (isCopysetError(error, 'conflict')) answeredMs = clock.monotonicMs();
      const leftMs = Math.min(endMs, answeredMs + maxOutageMs) - clock.monotonicMs();
      if (!mayPass || endpoints.isClosed || leftMs <= 0) throw error;
      patienceMs = isCopysetError(error, 'timeout') ? Math.min(queuedTimeoutMs, leftMs) : 0;
      options.onWait?.(error as CopysetError);
    }
    await clock.sleep(Math.min((0.5 + random.float() / 2) * pauseMs, endMs - clock.monotonicMs()), { signal });
  }
}

function asConflict(cause: unknown): never {
  if (!isCopysetError(cause, 'precondition_failed')) throw cause;
  throw new CopysetError('conflict', 'the lock expired before its grant arrived', { cause });
}

function onGrant(method: 'PUT' | 'DELETE', bucket: string, { name, token }: Grant): S3Request {
  return { method, bucket, key: name, query: { 'copyset-lock': '', token: String(token) } };
}

function hold(endpoints: Endpoints, bucket: string, granted: Granted): Lock {
  const { grant } = granted;
  const [ended, lost] = [new AbortController(), new AbortController()];
  const renewing = keepRenewing(endpoints, bucket, granted, ended).catch((cause: unknown) => {
    if (ended.signal.aborted) return;
    const message = `the lock s3://${bucket}/${grant.name} was lost: ${toCopysetError(cause).message}`;
    lost.abort(new CopysetError('precondition_failed', message, { cause }));
  });
  const releaseOnce = async () => {
    ended.abort();
    await renewing;
    await endpoints.sendToAny(onGrant('DELETE', bucket, grant), 1000 * grant.ttl * shares.request).catch(throwIfBug);
  };
  let releasing: Promise<void> | undefined;
  const release = () => {
    releasing ??= releaseOnce();
    return releasing;
  };
  const metadata = { 'copyset-lock': grant.fence };
  return { ...grant, metadata, signal: lost.signal, release, [Symbol.asyncDispose]: release };
}

/** Rejects when the lock is lost, or when the signal aborts. */
async function keepRenewing(endpoints: Endpoints, bucket: string, { grant, sentMs }: Granted, call: CallOptions) {
  const ttlMs = 1000 * grant.ttl;
  const pauseMs = Math.min(ttlMs * shares.renewal, maxRenewalPauseMs);
  let [renewedMs, nextMs] = [sentMs, sentMs + pauseMs];
  let failure: unknown = new CopysetError('timeout', 'this process was paused for too long to renew it');
  for (;;) {
    const lossMs = renewedMs + ttlMs * shares.loss;
    await clock.sleep(Math.max(0, Math.min(nextMs, lossMs) - clock.monotonicMs()), call);
    const nowMs = clock.monotonicMs();
    if (nowMs >= lossMs) throw failure;
    try {
      await endpoints.send(onGrant('PUT', bucket, grant), Math.min(ttlMs * shares.request, lossMs - nowMs), call);
      renewedMs = nowMs;
      nextMs = nowMs + pauseMs;
    } catch (error) {
      if (endpoints.isClosed || !(isTransient(error) || isCopysetError(error, 'conflict'))) throw error;
      failure = error;
      nextMs = clock.monotonicMs() + pausesMs.afterFailedRenewal;
    }
  }
}

/** Sends requests to one endpoint until that fails, and then to the next. */
class Endpoints {
  isClosed = false;
  readonly #senders: readonly RequestSender[];
  #current = 0;

  constructor({ endpoint: given, ...options }: LockClientOptions) {
    const limits = { maxAttempts: 1 };
    this.#senders = [given]
      .flat()
      .map((endpoint) => new RequestSender({ ...options, endpoint, limits, clock, random }));
    if (this.#senders.length === 0) throw new CopysetError('request.invalid', 'name at least one endpoint');
  }

  /** Changes to the endpoint that `other` uses. */
  follow(other: Endpoints): void {
    this.#current = other.#current;
  }

  /** Makes one attempt, and returns the reply's JSON. */
  async send<T>(request: S3Request, timeoutMs: number, options: CallOptions = {}): Promise<T> {
    const at = this.#current;
    using limit = deadline(clock, Math.ceil(timeoutMs), 'the request', options);
    try {
      const sender = this.#senders[at] as RequestSender;
      return parseReply(await sender.send(request, (response) => response.bytes(maxReplyBytes), limit)) as T;
    } catch (error) {
      if (isTransient(error) && this.#current === at) this.#current = (at + 1) % this.#senders.length;
      throw error;
    }
  }

  /** Tries each endpoint, and the first one twice, because the server may just have closed an idle connection. */
  async sendToAny<T>(request: S3Request, timeoutMs: number, options: CallOptions = {}): Promise<T> {
    for (let left = this.#senders.length; ; left--) {
      try {
        return await this.send<T>(request, timeoutMs, options);
      } catch (error) {
        if (left === 0 || !isTransient(error)) throw error;
      }
    }
  }

  close(): void {
    this.isClosed = true;
    for (const sender of this.#senders) sender.close();
  }
}

function parseReply(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(fromUtf8(bytes) || 'null');
  } catch (cause) {
    throw new CopysetError('unsupported', 'this endpoint has no locks; only Copyset has them', { cause });
  }
}
