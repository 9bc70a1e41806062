/**
 * A cache for applications on top of an ordinary bucket. A value is an object, and its lifetime is the `max-age` of its
 * Cache-Control header. The store provides replication, consistency and the cache tiers. This client only hides expired
 * values, and moves on to the next host when one fails.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { S3Client, S3GetResult, S3Path } from '../client.ts';

/**
 * A client of the cache. Keys have the format `BUCKET/NAME`. Calls reject with `not_found` if there is no such bucket.
 */
export type CacheClient = {
  /** Returns undefined if the value does not exist or has expired. */
  get(key: string, options?: CallOptions): Promise<Uint8Array | undefined>;
  /**
   * The value expires after `ttlMs`, or up to a second earlier. The time is rounded down to whole seconds. A call that
   * rejects may still take effect, even after a later `delete`.
   */
  set(key: string, value: Uint8Array, options?: CallOptions & { readonly ttlMs?: number | undefined }): Promise<void>;
  delete(key: string, options?: CallOptions): Promise<void>;
  close(): void;
};

const maxValueBytes = 16 * MiB;

/** The clients must not repeat requests themselves. */
export function cacheOn(clients: readonly S3Client[]): CacheClient {
  if (clients.length === 0) throw new CopysetError('request.invalid', 'the cache needs at least one host');
  let current = 0;
  const call = async <T>(work: (client: S3Client) => Promise<T>, { storesValue = false } = {}): Promise<T> => {
    for (const failures: CopysetError[] = []; ;) {
      const at = current;
      try {
        return await work(clients[at] as S3Client);
      } catch (error) {
        if (!shouldTryNextHost(error)) throw error;
        failures.push(error);
        if (current === at) current = (at + 1) % clients.length;
        // A silent host may apply the write when it wakes up. If the write had meanwhile succeeded on another host and
        // the value had been deleted, that value would return.
        const mayBePending = storesValue && error.code === 'timeout';
        if (mayBePending || failures.length >= clients.length) throw summaryOf(failures, error);
      }
    }
  };
  return {
    get: (key, options) => call((client) => readValue(client, pathOf(key), options)),
    set: async (key, value, { ttlMs, signal } = {}) => {
      checkSize(key, value.byteLength);
      if (ttlMs !== undefined && !(ttlMs >= 0 && ttlMs <= Number.MAX_SAFE_INTEGER))
        throw new CopysetError('request.invalid', `ttlMs must be a number of milliseconds, not ${ttlMs}`);
      const headers = ttlMs === undefined ? {} : { cacheControl: `max-age=${Math.floor(ttlMs / 1000)}` };
      await call((client) => client.put(pathOf(key), value, { headers, signal }), { storesValue: true });
    },
    delete: (key, options) => call((client) => client.delete(pathOf(key), options)),
    close: () => {
      for (const client of clients) client.close();
    },
  };
}

async function readValue(
  client: S3Client,
  path: S3Path,
  { signal }: CallOptions = {},
): Promise<Uint8Array | undefined> {
  try {
    const found = await client.get(path, { signal });
    const chunks: Uint8Array[] = [];
    // An expired value is read as well, so that the connection can be used again.
    for await (const chunk of found.chunks) {
      checkSize(path.key, found.bytes);
      chunks.push(chunk);
    }
    return hasExpired(found) ? undefined : concatBytes(...chunks);
  } catch (error) {
    if (isCopysetError(error, 'not_found') && error.details.what !== 'bucket') return undefined;
    throw error;
  }
}

/** Both times come from the store, so the clocks of the applications do not matter. */
function hasExpired({ info, answeredAtMs = Number.POSITIVE_INFINITY }: S3GetResult): boolean {
  const seconds = /(?:^|[ ,])max-age=(\d+)/i.exec(info.headers.cacheControl ?? '')?.[1];
  return seconds !== undefined && answeredAtMs >= info.modifiedAtMs + 1000 * Number(seconds);
}

function checkSize(key: string, bytes: number): void {
  if (bytes > maxValueBytes) throw new CopysetError('request.too_large', `the value of ${key} is larger than 16 MiB`);
}

/** Whether to try the next host. A host with a wrong clock counts as failed, because it rejects every request. */
function shouldTryNextHost(error: unknown): error is CopysetError {
  if (isCopysetError(error, 'not_serving', 'timeout', 'closed', 'busy')) return true;
  return isCopysetError(error, 'access.denied') && error.details.s3 === 'RequestTimeTooSkewed';
}

/** Chooses the error to report. One that a host has returned says more than a timeout. */
function summaryOf(failures: readonly CopysetError[], last: CopysetError): CopysetError {
  const cause = failures.find(({ details }) => details.status !== undefined) ?? last;
  if (!isCopysetError(cause, 'not_serving', 'timeout', 'closed')) return cause;
  return new CopysetError('cache.unreachable', cause.message, { cause, details: cause.details });
}

function pathOf(key: string): S3Path {
  const [, bucket, name] = /^([^/]+)\/(.+)$/s.exec(key) ?? [];
  if (bucket !== undefined && name !== undefined) return { bucket, key: name };
  throw new CopysetError('request.invalid', `"${key}" is not a key of the cache; expected BUCKET/NAME`);
}
