/**
 * The object store of an edge. Listings and metadata come from its own catalog. A download first finds out which blocks
 * it needs:
 *
 * - If the cache has them all, it takes the same path as in a store.
 * - Otherwise it yields nothing until the first missing block has arrived. So the reply is 503 if the upstream is down,
 *   instead of a 200 that breaks off. It then goes block by block, and fetches the next ones meanwhile.
 *
 * What only the upstream can answer rejects with `site.not_home`, and the S3 API forwards the request.
 */

import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { BoundedMap } from '../../base/bounded-map.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import type { VersionRecord } from '../../store/catalog/records/version.ts';
import { ContentReader } from '../../store/object/content-reader.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { resolveReadRange } from '../../store/object/info.ts';
import { createObjectStore } from '../../store/object/object-store.ts';
import { findObject, foundInfo } from '../../store/object/objects.ts';
import type { ObjectPath, ObjectReader, ObjectStore } from '../../store/object/store.ts';
import type { BlockStore } from '../../store/replica/block-store.ts';
import { type Fetcher, type Located, thrashing, type Wanted } from './fetcher.ts';

export type EdgeStoreParts = {
  readonly context: ObjectContext;
  readonly fetcher: Fetcher;
  /** Returns the part of the budget that pins leave. */
  readonly freeBytes: () => number;
};

/** This is enough to keep all requests of the downloader busy with blocks of the default size. */
const maxAheadBytes = 64 * MiB;
const maxRememberedReads = 1_024;
const maxReadAttempts = 3;

function needsUpstream(): never {
  throw new CopysetError('site.not_home', "Only the edge's upstream can serve this request");
}

export function createEdgeStore(parts: EdgeStoreParts): ObjectStore {
  const { context } = parts;
  const reads = new Reads(parts);
  const find = async (path: ObjectPath, options: Parameters<ObjectStore['head']>[2] = {}) => {
    const found = await findObject(context, path, options);
    if (found.version.record.encryption !== undefined || options.customerKey !== undefined) needsUpstream();
    return { found, info: foundInfo(found, options) };
  };
  return {
    // The S3 API of an edge serves only GET and HEAD, so nothing calls the functions that write.
    ...createObjectStore(context),
    listLocks: async () => needsUpstream(),
    head: async (bucket, key, options) => (await find({ bucket, key }, options)).info,
    get: async (bucket, key, options = {}) => {
      const { found, info } = await find({ bucket, key }, options);
      const { requester, signal } = options;
      const memory = requester === undefined ? context.memory : context.memory.forRequester(requester);
      const located = { bucket: found.bucket.record.id, version: found.version.record };
      const range = resolveReadRange(options.range, info);
      return reads.open({ ...located, path: { bucket, key }, info, range, memory, signal });
    },
  };
}

type Read = CallOptions &
  Located &
  Pick<ObjectReader, 'info' | 'range'> &
  Pick<ObjectContext, 'memory'> & { readonly path: ObjectPath };

type Choose<T> = (reader: ObjectReader) => AsyncIterable<T>;

class Reads {
  readonly #parts: EdgeStoreParts;
  /** Where the last ranges have ended. A range that begins there belongs to a client that reads in order. */
  readonly #ends = new BoundedMap<string, true>(maxRememberedReads);
  #coldReads = 0;

  constructor(parts: EdgeStoreParts) {
    this.#parts = parts;
  }

  /** Nothing is fetched until the body is read, so a reply without a body never needs the upstream. */
  async open(read: Read): Promise<ObjectReader> {
    const { fetcher } = this.#parts;
    const { info, range } = read;
    const known = await fetcher.blocksOf(read, range, { ...read, isLocal: true }).catch(throwIfBug);
    // Every block is marked as used, so that those that are fetched do not evict the others.
    const isWarm = known?.filter(({ name }) => !fetcher.cache.touch(name)).length === 0;
    this.#prefetchAfter(read);
    if (known !== undefined && isWarm) return this.#reader(read, read.version, known);
    const buffers = this.#cold(read, (reader) => reader.buffers);
    return { info, range, buffers, pieces: this.#cold(read, (reader) => reader.pieces), whole: () => undefined };
  }

  async *#cold<T>(read: Read, choose: Choose<T>): AsyncGenerator<T> {
    const { fetcher } = this.#parts;
    const blocks = (await fetcher.blocksOf(read, read.range, read)).filter(({ bytes }) => bytes !== undefined);
    const [missing] = blocks.filter(({ name }) => !fetcher.cache.touch(name));
    if (missing !== undefined) fetcher.upstream.throwIfDown();
    this.#coldReads += 1;
    try {
      let requested = this.#requestAhead(blocks, { at: 0, requested: 0 });
      const first = missing && (await fetcher.loadNow(missing, read));
      for (const [at, block] of blocks.entries()) {
        requested = this.#requestAhead(blocks, { at, requested });
        const content = (block === missing ? first : undefined) ?? (await fetcher.load(block, read));
        yield* choose(this.#readerOfBlock(read, block, content));
      }
    } finally {
      this.#coldReads -= 1;
    }
  }

  /**
   * Requests the blocks ahead of the one at `at`, and returns the number of blocks that have been requested. Requests
   * share the link, so a read begins with two, and adds one for each block. Its first bytes then arrive soon.
   */
  #requestAhead(blocks: readonly Wanted[], { at, requested }: { readonly at: number; readonly requested: number }) {
    const [end, maxBytes] = [Math.min(blocks.length, 2 * at + 2), this.#aheadBytes()];
    let next = at;
    for (let bytes = 0; next < end; next++) {
      const block = blocks[next] as Wanted;
      bytes += block.bytes ?? 0;
      if (bytes > maxBytes) break;
      // The reader asks for the block again, and gets any error then.
      if (next >= requested) this.#parts.fetcher.load(block).catch(() => undefined);
    }
    return Math.max(requested, next);
  }

  /** Blocks that are fetched ahead must not evict each other before they are read. */
  #aheadBytes(): number {
    const { fetcher, freeBytes } = this.#parts;
    if (fetcher.cache.failure !== undefined) return 0;
    return Math.min(maxAheadBytes, freeBytes() / 2 / Math.max(1, this.#coldReads));
  }

  /** Fetches the blocks behind the range if the client reads the object in consecutive ranges. */
  #prefetchAfter(read: Read): void {
    const { fetcher } = this.#parts;
    const { version, range } = read;
    if (range.to === version.bytes) return;
    const endAt = (at: number) => `${read.bucket} ${version.stamp} ${version.key} ${at}`;
    const isInOrder = this.#ends.delete(endAt(range.from));
    this.#ends.set(endAt(range.to), true);
    if (!isInOrder || fetcher.upstream.failure !== undefined) return;
    // The amount grows with the offset, so that a client which reads only a header costs little.
    const next = { from: range.from, to: range.to + Math.min(range.to, this.#aheadBytes()) };
    const load = (blocks: readonly Wanted[]) => Promise.all(blocks.map((block) => fetcher.load(block)));
    fetcher
      .blocksOf(read, next, {})
      .then(load)
      .catch(() => undefined);
  }

  #readerOfBlock(read: Read, block: Wanted, content: Uint8Array | undefined): ObjectReader {
    const { name, bytes = 0, of: { at } = { at: 0 } } = block;
    const range = { from: Math.max(0, read.range.from - at), to: Math.min(bytes, read.range.to - at) };
    const version = { ...read.version, blocks: [{ name, bytes }], manifest: undefined };
    return this.#reader({ ...read, range }, version, [block], content);
  }

  /** `content` is that of the only block, if the cache could not store it. */
  #reader(read: Read, record: VersionRecord, wanted: readonly Wanted[], content?: Uint8Array): ObjectReader {
    const { context, fetcher } = this.#parts;
    const { cache } = fetcher;
    const readBlock: BlockStore['read'] = async ({ name }, { range, signal } = {}) => {
      let whole = content;
      for (let attempts = 0; whole === undefined; attempts++) {
        const bytes = await cache.read(name, range, { signal });
        if (bytes !== undefined) return bytes;
        if (attempts === maxReadAttempts) throw thrashing();
        const block = wanted.find((each) => each.name === name);
        whole = await fetcher.loadNow(present(block, 'a block of the range'), { signal });
      }
      return whole.subarray(range?.from, range?.to);
    };
    const blocks: Pick<
      BlockStore,
      'read' | 'readOrFileRange' | 'fileRange' | 'readNow' | 'waitReason' | 'volumeCount'
    > = {
      read: readBlock,
      readOrFileRange: (block, range, options) => readBlock(block, { ...options, range }),
      fileRange: ({ name }, range) => cache.fileRange(name, range),
      readNow: ({ name }, range) => cache.readNow(name, range),
      waitReason: () => 'disks',
      volumeCount: () => 1,
    };
    const own = { ...context, memory: read.memory, blocks: blocks as BlockStore };
    return new ContentReader(own, read.path, { ...read, record });
  }
}
