/**
 * The replicated cache as an object store, so that the S3 API can serve it: any S3 client can read, write and delete
 * values, with the permissions that its access key has for the bucket. Buckets need not be created. `Cache-Control:
 * max-age` sets the TTL. A special bucket, `hostBucket`, gives the other hosts access to this host's own records.
 */
import type { KeyStore } from '../access/credentials.ts';
import { Semaphore } from '../base/async/semaphore.ts';
import { concatBytes, equalBytes, utf8 } from '../base/bytes.ts';
import { CopysetError } from '../base/errors.ts';
import { startHash } from '../base/hash.ts';
import { resolveReadRange } from '../object/info.ts';
import { maxKeyBytes } from '../object/names.ts';
import type {
  Body,
  BucketInfo,
  ObjectInfo,
  ObjectReader,
  ObjectStore,
  ReadRange,
  VersionOptions,
} from '../object/store.ts';
import type { RecordStore } from './record-store.ts';
import { fromMetadata, type HostStatus, hostBucket, maxValueBytes, statusKey, toMetadata } from './remote-host.ts';
import { type CacheRecord, type ReplicatedCache, writtenAtMs } from './replicated-cache.ts';

export type CacheObjectsOptions = {
  readonly cache: ReplicatedCache;
  readonly records: RecordStore;
  readonly status: () => HostStatus;
  readonly keys: KeyStore;
};

type CachedObject = CacheRecord & { readonly metadata?: Readonly<Record<string, string>> };

/**
 * Requests from applications and requests from hosts have separate memory limits. A host also calls itself, so with a
 * single limit, a request could wait for the memory that it holds itself.
 */
const [maxBytes, maxHostBytes] = [256 * 2 ** 20, 256 * 2 ** 20];
const maxWaiting = 1024;

export function cacheObjects({ cache, records, status, keys }: CacheObjectsOptions): ObjectStore {
  const memory = new Semaphore('values in memory', maxBytes, maxWaiting);
  const hostMemory = new Semaphore('records in memory', maxHostBytes, maxWaiting);
  const find = async (bucket: string, key: string, { acls, ...options }: VersionOptions): Promise<CachedObject> => {
    if (acls !== undefined) throw new CopysetError('access.denied', 'values in the cache are private');
    const found = bucket === hostBucket ? ownObject(key) : await cache.get(cacheKey(bucket, key), options);
    if (found !== undefined) return found;
    throw new CopysetError('not_found', `${bucket}/${key} is not cached`, { details: { what: 'object' } });
  };
  const ownObject = (key: string): CachedObject | undefined => {
    if (key === statusKey) return { ...noRecord, value: utf8(JSON.stringify(status())) };
    const record = records.read(key);
    return record && { ...record, metadata: toMetadata(record) };
  };
  return {
    ...unsupported,
    findKeyChain: (id, options) => keys.findKeyChain(id, options),
    headBucket: async (name) => bucketInfo(name),
    put: async (bucket, key, { body, headers, encryption }, { condition, attempt, signal } = {}) => {
      if (encryption !== undefined) throw new CopysetError('unsupported', 'The cache does not encrypt values');
      if (condition?.ifMatch ?? condition?.ifNoneMatch ?? condition?.fence) refuseCondition();
      const isHost = bucket === hostBucket;
      using _ = await (isHost ? hostMemory : memory).acquire(body.declaredBytes || maxValueBytes, { signal });
      const value = await readBody(body);
      if (isHost) {
        const record = { ...fromMetadata(headers.metadata), value };
        return infoOf(key, { ...record, version: await records.write(key, record) });
      }
      const ttlMs = ttlOf(headers.cacheControl);
      return infoOf(key, await cache.set(cacheKey(bucket, key), value, { ttlMs, attempt, signal }));
    },
    get: async (bucket, key, { range, ...options } = {}) => {
      const found = await find(bucket, key, options);
      return readerOf(infoOf(key, found), found.value, range);
    },
    head: async (bucket, key, options = {}) => {
      if (bucket === hostBucket && !records.isComplete) throw new CopysetError('not_serving', 'this host is joining');
      return infoOf(key, await find(bucket, key, options));
    },
    delete: async (bucket, key, { condition, signal } = {}) => {
      if (condition?.ifMatch ?? condition?.fence) refuseCondition();
      if (bucket === hostBucket) await refuse();
      await cache.delete(cacheKey(bucket, key), { signal });
      return { versionId: undefined, isDeleteMarker: false };
    },
    list: async (bucket, { after, limit }) => {
      if (bucket !== hostBucket) await refuse();
      const page = records.keys(after, limit);
      const objects = page.map((key) => ({ key, bytes: 0, etag: '', modifiedAtMs: 0, metadata: {} }));
      return { objects, commonPrefixes: [], next: page.length < limit ? undefined : page.at(-1) };
    },
  };
}

const noRecord = { version: '', expiresAtMs: 0, keepUntilMs: 0, repeated: '' };

const refuse = async (): Promise<never> => {
  throw new CopysetError('unsupported', 'The cache supports only GetObject, HeadObject, PutObject and DeleteObject');
};

function refuseCondition(): never {
  throw new CopysetError('unsupported', 'The cache does not support conditions such as If-None-Match for writes');
}

const unsupported = {
  createBucket: refuse,
  changeBucket: refuse,
  deleteBucket: refuse,
  listBuckets: refuse,
  copy: refuse,
  changeObject: refuse,
  listVersions: refuse,
  createUpload: refuse,
  putPart: refuse,
  copyPart: refuse,
  completeUpload: refuse,
  abortUpload: refuse,
  listParts: refuse,
  listUploads: refuse,
  acquireLock: refuse,
  renewLock: refuse,
  releaseLock: refuse,
  listLocks: refuse,
};

/** A bucket policy that admits only the root key, which the hosts use to call each other. */
const rootOnly = JSON.stringify({
  Version: '2012-10-17',
  Statement: {
    Effect: 'Deny',
    Principal: '*',
    Action: 's3:*',
    Resource: [`arn:aws:s3:::${hostBucket}`, `arn:aws:s3:::${hostBucket}/*`],
    Condition: { StringNotEquals: { 'aws:PrincipalType': 'Account' } },
  },
});

/** Describes a bucket. The cache treats every bucket as existing. */
function bucketInfo(name: string): BucketInfo {
  const policy = name === hostBucket ? rootOnly : undefined;
  return {
    name,
    createdAtMs: 0,
    options: { copies: 1, writeQuorum: 1, blockBytes: maxValueBytes, md5Etags: false },
    versioning: 'never',
    tags: {},
    acl: 'private',
    ownership: 'BucketOwnerEnforced',
    documents: { policy, cors: undefined, publicAccessBlock: undefined },
  };
}

function infoOf(key: string, { metadata = {}, ...record }: CachedObject): ObjectInfo {
  return {
    key,
    bytes: record.value.byteLength,
    etag: record.version,
    modifiedAtMs: writtenAtMs(record),
    headers: { metadata },
    partBytes: [],
    checksum: undefined,
    tags: {},
    acl: 'private',
    versionId: undefined,
  };
}

async function readBody(body: Body): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for await (const buffer of body.buffers) {
    // Copy with the constructor, because `slice` of a Buffer returns a view.
    pieces.push(new Uint8Array(buffer.bytes));
    buffer.release();
  }
  await body.seal();
  const value = concatBytes(...pieces);
  if (body.md5 === undefined || equalBytes(startHash('md5').update(value).digest(), body.md5)) return value;
  throw new CopysetError('request.digest_mismatch', 'the body does not match its Content-MD5');
}

/** Joins a bucket and a key. The result becomes an object key in `hostBucket`, so the usual limit for keys applies. */
function cacheKey(bucket: string, key: string): string {
  const path = `${bucket}/${key}`;
  if (Buffer.byteLength(path) <= maxKeyBytes) return path;
  const message = `the bucket and the key must not have more than ${maxKeyBytes} bytes together`;
  throw new CopysetError('request.too_large', message, { details: { what: 'key' } });
}

/** Parses `Cache-Control: max-age=SECONDS`, and returns the TTL in milliseconds. */
function ttlOf(cacheControl: string | undefined): number | undefined {
  if (cacheControl === undefined) return undefined;
  const [, seconds] = /^max-age=(\d{1,9})$/.exec(cacheControl) ?? [];
  if (seconds !== undefined) return Number(seconds) * 1000;
  throw new CopysetError(
    'request.invalid',
    'Cache-Control must be max-age=SECONDS; it sets how long the value is kept',
  );
}

function readerOf(info: ObjectInfo, value: Uint8Array, requested: ReadRange | undefined): ObjectReader {
  const range = resolveReadRange(requested, info);
  const piece = { bytes: value.subarray(range.from, range.to), release: () => undefined };
  const pieces = async function* () {
    yield piece;
  };
  return { info, range, buffers: pieces(), pieces: pieces(), whole: () => piece };
}
