/**
 * The object store of an edge. Listings and metadata come from its own catalog. download.ts sends the data.
 *
 * What only the upstream can answer rejects with `site.not_home`, and the S3 API forwards the request. If the upstream
 * answers with a read plan, the download takes the same steps.
 */

import type { Forward, Forwarder } from '../../api/s3/forwarded-request.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { Wrapper } from '../../base/wrapper.ts';
import type { Checkpoints } from '../../store/object/checkpoint-contract.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { readableOf, storedBytes, storedRange, withCipher } from '../../store/object/encryption/read-plain.ts';
import { infoOf, resolveReadRange } from '../../store/object/info.ts';
import { createObjectStore } from '../../store/object/object-store.ts';
import { findObject, foundInfo } from '../../store/object/objects.ts';
import type { ReadPlan } from '../../store/object/read-plan.ts';
import { bodyFromPieces } from '../../store/object/send/read-pieces.ts';
import type { GetOptions, ObjectPath, ObjectReader, ObjectStore } from '../../store/object/store.ts';
import { Download, type Read } from './download.ts';
import type { DataBlock, Fetcher } from './fetcher.ts';
import { maxAheadBytes, maxAheadInFleetBytes } from './read-ahead.ts';

export type EdgeStoreDependencies = {
  readonly context: ObjectContext;
  readonly fetcher: Fetcher;
  /** Returns the part of the budget that pins leave. */
  readonly freeBytes: () => number;
  readonly serves: (bucket: string) => boolean;
};

const maxRememberedReads = 1_024;

function needsUpstream(): never {
  throw new CopysetError('site.not_home', "Only the edge's upstream can serve this request");
}

const atUpstream = async () => needsUpstream();

/** The edge's catalog lacks the records that these calls read. */
const checkpoints: Checkpoints = {
  listCheckpointRules: atUpstream,
  listCheckpoints: atUpstream,
  latestCheckpoint: atUpstream,
  checkpointProgress: atUpstream,
  commitCheckpoint: atUpstream,
  findData: atUpstream,
};

/** Returns the contracts on which the S3 API of an edge is built. */
export function edgeServices(deps: EdgeStoreDependencies, forward: Forward) {
  const { context } = deps;
  const reads = new Reads(deps);
  const forwarder: Forwarder = { forward, openPlan: (plan, options = {}) => openPlan(context, reads, plan, options) };
  return { store: edgeStore(deps, reads), checkpoints, limitCalls: context.teamLimiter.calls, forwarder };
}

function edgeStore(deps: EdgeStoreDependencies, reads: Reads): Wrapper<ObjectStore> {
  const { context } = deps;
  const store = createObjectStore(context);
  // Another thread may have routed the request by a view that has just changed.
  const served = (bucket: string) => (deps.serves(bucket) ? bucket : needsUpstream());
  const find = async (path: ObjectPath, options: Parameters<ObjectStore['head']>[2] = {}) => {
    const found = await findObject(context, path, options);
    if (found.version.record.encryption !== undefined || options.customerKey !== undefined) needsUpstream();
    return { found, info: foundInfo(found, options) };
  };
  return {
    // The edge's catalog has the buckets and their versions.
    headBucket: store.headBucket,
    listBuckets: store.listBuckets,
    list: async (bucket, ...rest) => await store.list(served(bucket), ...rest),
    listVersions: async (bucket, ...rest) => await store.listVersions(served(bucket), ...rest),
    // The edge's catalog lacks the records that these calls read.
    freeQuota: atUpstream,
    formatLevel: atUpstream,
    listParts: atUpstream,
    listUploads: atUpstream,
    listLocks: atUpstream,
    // An edge changes nothing itself.
    createBucket: atUpstream,
    changeBucket: atUpstream,
    deleteBucket: atUpstream,
    put: atUpstream,
    delete: atUpstream,
    copy: atUpstream,
    changeObject: atUpstream,
    createUpload: atUpstream,
    putPart: atUpstream,
    copyPart: atUpstream,
    completeUpload: atUpstream,
    abortUpload: atUpstream,
    acquireLock: atUpstream,
    renewLock: atUpstream,
    releaseLock: atUpstream,
    head: async (bucket, key, options) => (await find({ bucket: served(bucket), key }, options)).info,
    get: async (bucket, key, options = {}) => {
      const { found, info } = await find({ bucket: served(bucket), key }, options);
      const located = { bucket: found.bucket.record.id, version: found.version.record };
      const range = resolveReadRange(options.range, info);
      return reads.open({ ...located, path: { bucket, key }, info, range, ...chargedTo(context, options) });
    },
  };
}

async function openPlan(
  context: ObjectContext,
  reads: Reads,
  plan: ReadPlan,
  options: GetOptions,
): Promise<ObjectReader> {
  const { bucket, bucketName, version, pass, contentKey, from, to } = plan;
  const { storedBytesBefore = 0, storedBytesAfter = 0 } = plan;
  const readable = readableOf(version, contentKey);
  const inParts = storedRange(readable, { from, to });
  // The cache and the other members see only the stored bytes. The content key does not leave this function.
  const stored = await reads.open({
    bucket,
    pass,
    version: { ...version, bytes: storedBytesBefore + storedBytes(version) + storedBytesAfter },
    path: { bucket: bucketName, key: version.key },
    info: infoOf(version, undefined),
    range: { from: storedBytesBefore + inParts.from, to: storedBytesBefore + inParts.to },
    ...chargedTo(context, options),
  });
  const { cipher } = readable;
  if (cipher === undefined) return stored;
  const pieces = () => withCipher(cipher, { from, to }, stored.pieces());
  return { info: stored.info, range: { from, to }, ...bodyFromPieces(pieces, context.clock) };
}

function chargedTo({ memory }: ObjectContext, { requester, signal }: GetOptions) {
  return { memory: requester === undefined ? memory : memory.forRequester(requester), signal };
}

class Reads {
  readonly #deps: EdgeStoreDependencies;
  /** Where the last ranges have ended. A range that begins there belongs to a client that reads in order. */
  readonly #ends = new BoundedMap<string, true>(maxRememberedReads);
  /** The bytes of each prefetched block that no client has asked for yet. */
  readonly #prefetched = new BoundedMap<string, number>(maxRememberedReads);
  readonly #cold = new Set<Download>();

  constructor(deps: EdgeStoreDependencies) {
    this.#deps = deps;
  }

  /** Nothing is fetched until the body is read, so a reply without a body never needs the upstream. */
  async open(read: Read): Promise<ObjectReader> {
    const { fetcher } = this.#deps;
    const { info, range } = read;
    const countCached = (blocks: readonly DataBlock[]) => this.#countCached(blocks, range);
    const shared = { ...this.#deps, cold: this.#cold, aheadBytes: () => this.#aheadBytes(), countCached };
    const download = new Download(shared, read);
    const page = await fetcher.firstPageOf(read, range, { ...read, isLocal: true }).catch(throwIfBug);
    this.#prefetchAfter(read);
    if (page?.isLast && page.blocks.every(({ name }) => fetcher.cache.touch(name))) {
      countCached(page.blocks);
      const cached = download.readerOf(page.blocks);
      return {
        info,
        range,
        get buffers() {
          return cached.buffers;
        },
        pieces: (options) => cached.pieces(options),
        whole: () => cached.whole(),
      };
    }
    return { info, range, ...bodyFromPieces((options) => download.pieces(options), this.#deps.context.clock) };
  }

  /** The first read of a prefetched block is left out, because its bytes are counted for the source that sent them. */
  #countCached(blocks: readonly DataBlock[], { from, to }: Read['range']): void {
    const { fetcher } = this.#deps;
    for (const { name, bytes, of } of blocks) {
      const readBytes = Math.max(0, Math.min(to, of.at + bytes) - Math.max(from, of.at));
      const unreadBytes = this.#prefetched.get(name) ?? 0;
      if (unreadBytes > readBytes) this.#prefetched.set(name, unreadBytes - readBytes);
      else this.#prefetched.delete(name);
      if (fetcher.cache.has(name)) fetcher.fromDiskBytes += Math.max(0, readBytes - unreadBytes);
    }
  }

  /** Blocks that are fetched ahead must not evict each other before they are read. */
  #aheadBytes(): number {
    const { fetcher, freeBytes } = this.#deps;
    if (fetcher.cache.failure !== undefined) return 0;
    const share = 1 / 2 / Math.max(1, this.#cold.size);
    if (fetcher.fleet === undefined) return Math.min(maxAheadBytes, share * freeBytes());
    return Math.min(maxAheadInFleetBytes, share * fetcher.cache.spaceForCopies(freeBytes()));
  }

  /** Fetches the blocks behind the range if the client reads the object in consecutive ranges. */
  #prefetchAfter(read: Read): void {
    const { fetcher } = this.#deps;
    const { version, range } = read;
    if (range.to === version.bytes) return;
    const endAt = (at: number) => `${read.bucket} ${version.stamp} ${version.key} ${at}`;
    const isInOrder = this.#ends.delete(endAt(range.from));
    this.#ends.set(endAt(range.to), true);
    if (!isInOrder || fetcher.upstream.failure !== undefined) return;
    // The amount grows with the offset, so that a client which reads only a header costs little.
    const next = { from: range.from, to: range.to + Math.min(range.to, this.#aheadBytes()) };
    const load = (block: DataBlock) => {
      const { name, bytes, of } = block;
      if (of.at >= range.to && !fetcher.cache.has(name)) this.#prefetched.set(name, bytes);
      fetcher.prefetch(block);
    };
    fetcher
      .firstPageOf(read, next, read)
      .then(({ blocks }) => blocks.forEach(load))
      .catch(() => undefined);
  }
}
