/**
 * One download at an edge. It knows only its next few blocks, so its memory does not depend on the size of the object.
 *
 * 1. It looks for missing blocks, and yields nothing until the first of them has arrived. So the reply is 503 if the
 *    upstream is down, instead of a 200 that breaks off.
 * 2. If the cache has all of the next blocks, they take the same path as in a store.
 * 3. Otherwise it goes block by block, and fetches the next ones meanwhile.
 */
import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { give } from '../../base/memory/block-memory.ts';
import { ContentReader } from '../../store/object/content-reader.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import type { ObjectBody, ObjectPath, ObjectReader } from '../../store/object/store.ts';
import type { BlockStore } from '../../store/replica/block-store.ts';
import type { Piece, PieceOptions } from '../../store/replica/piece.ts';
import { costOfSlice, maxSliceBytes } from '../../store/replica/piece.ts';
import { blocksPerPage, type DataBlock, type Fetcher, type Located, thrashing } from './fetcher.ts';
import { ReadAhead } from './read-ahead.ts';

export type Read = CallOptions &
  Located &
  Pick<ObjectReader, 'info' | 'range'> &
  Pick<ObjectContext, 'memory'> & { readonly path: ObjectPath };

type Dependencies = {
  readonly context: ObjectContext;
  readonly fetcher: Fetcher;
  /** The downloads that are fetching blocks. They share the read-ahead budget. */
  readonly cold: Set<Download>;
  readonly aheadBytes: () => number;
  readonly countCached: (blocks: readonly DataBlock[]) => void;
};

/** Step 1 ends after this many blocks, unless the upstream is known to be down. */
const maxCheckedBlocks = 1_024;
const maxReadAttempts = 3;

export class Download {
  readonly #deps: Dependencies;
  readonly #read: Read;

  constructor(deps: Dependencies, read: Read) {
    this.#deps = deps;
    this.#read = read;
  }

  async *pieces(options?: PieceOptions): AsyncGenerator<Piece> {
    const { fetcher, cold, aheadBytes, countCached } = this.#deps;
    const read = this.#read;
    const missing = await this.#findMissing();
    // `#load` fetches the first block of the range, and does not lose it if the cache cannot store it.
    const awaited = missing && !this.#isFirst(missing) ? missing : undefined;
    if (awaited !== undefined) await fetcher.loadNow(awaited, read);
    const ahead = new ReadAhead((block) => fetcher.load(block, read));
    const upcoming: DataBlock[] = [];
    try {
      for await (const { blocks, isLast } of fetcher.pagesOf(read, read.range, { ...read, hasBegun: true })) {
        countCached(blocks.filter(({ of }) => of.at !== awaited?.of.at));
        upcoming.push(...blocks);
        while (upcoming.length > (isLast ? 0 : blocksPerPage)) {
          if (upcoming.every(({ name }) => fetcher.cache.touch(name))) {
            yield* this.readerOf(upcoming.splice(0)).pieces(options);
            continue;
          }
          cold.add(this);
          ahead.advance(upcoming, aheadBytes());
          const block = upcoming.shift() as DataBlock;
          using unstored = await this.#load(block);
          yield* unstored === undefined ? this.readerOf([block]).pieces(options) : [unstored.piece];
        }
      }
    } finally {
      cold.delete(this);
    }
  }

  /** Reads the part of the range that lies in these consecutive blocks. An evicted block is fetched again. */
  readerOf(wanted: readonly DataBlock[]): ObjectBody {
    const { context, fetcher } = this.#deps;
    const { cache } = fetcher;
    const { memory, path, version, info, signal } = this.#read;
    const readBlock: BlockStore['read'] = async ({ name }, { range, ...call } = {}) => {
      for (let attempts = 0; ; attempts++) {
        const bytes = await cache.read(name, range, call);
        if (bytes !== undefined) return bytes;
        if (attempts === maxReadAttempts) throw thrashing();
        const block = wanted.find((each) => each.name === name);
        const unstored = await fetcher.loadNow(present(block, 'a block of the range'), call);
        // The range is copied, because the rest of the block has no reservation.
        if (unstored !== undefined) return new Uint8Array(unstored.subarray(range?.from, range?.to));
      }
    };
    const blocks: Pick<
      BlockStore,
      'storedRanges' | 'read' | 'readOrFileRange' | 'fileRange' | 'waitReason' | 'volumeCount'
    > = {
      storedRanges: (_, range) => [range],
      read: readBlock,
      readOrFileRange: async (block, range, options = {}) =>
        (await cache.loadFileRange(block.name, range, options)) ?? (await readBlock(block, { ...options, range })),
      fileRange: ({ name }, range, options) => cache.fileRange(name, range, options),
      waitReason: () => 'disks',
      volumeCount: () => 1,
    };
    const record = { ...version, blocks: wanted, manifest: undefined };
    const hasBegun = wanted[0] !== undefined && !this.#isFirst(wanted[0]);
    const own = { ...context, memory, blocks: blocks as BlockStore };
    return new ContentReader(own, path, { info, range: this.#rangeIn(wanted), record, hasBegun, signal });
  }

  /** Marks the cached blocks as used, so that those that are fetched do not evict them. Returns the first other one. */
  async #findMissing(): Promise<DataBlock | undefined> {
    const { fetcher } = this.#deps;
    const read = this.#read;
    let first: DataBlock | undefined;
    let checked = 0;
    for await (const { blocks } of fetcher.pagesOf(read, read.range, read)) {
      const missing = blocks.filter(({ name }) => !fetcher.cache.touch(name));
      await fetcher.requireAvailable(missing, read);
      first ??= missing[0];
      checked += blocks.length;
      if (checked >= maxCheckedBlocks && !fetcher.upstream.isDown) break;
    }
    return first;
  }

  /**
   * Resolves with undefined when the cache has the block. Otherwise it is sent from the memory of the client's team.
   * Disposing of the result ends the reservation, which must outlast the piece until its last slice is sent.
   */
  async #load(block: DataBlock): Promise<(Disposable & { readonly piece: Piece }) | undefined> {
    const { context, fetcher } = this.#deps;
    const { memory, signal, version } = this.#read;
    const load = () => (this.#isFirst(block) ? fetcher.loadNow(block, { signal }) : fetcher.load(block, { signal }));
    let content = await load();
    if (content === undefined) return undefined;
    const { from, to } = this.#rangeIn([block]);
    const isEncrypted = version.encryption !== undefined;
    const sliceCost = costOfSlice(Math.min(maxSliceBytes, to - from), { isEncrypted });
    const bytes = Math.min(to - from + sliceCost, memory.maxBytes);
    const free = memory.tryAcquire(bytes);
    // A download that waits for memory must hold none, so it fetches the block again afterwards.
    if (free === undefined) content = undefined;
    using held = new DisposableStack();
    const permit = held.use(free ?? (await memory.acquireMore(bytes, { signal })));
    content ??= await load();
    if (content === undefined) return undefined;
    held.move();
    const copy = context.blockMemory.moveIn(content.subarray(from, to));
    return { piece: { bytes: copy, release: () => give(copy) }, [Symbol.dispose]: permit.release };
  }

  #isFirst({ of }: DataBlock): boolean {
    return of.at <= this.#read.range.from;
  }

  /** Returns the part of the range that lies in these consecutive blocks, counted from the first of them. */
  #rangeIn(blocks: readonly DataBlock[]): Read['range'] {
    const { from, to } = this.#read.range;
    const at = blocks[0]?.of.at ?? from;
    const bytes = blocks.reduce((sum, block) => sum + block.bytes, 0);
    return { from: Math.max(0, from - at), to: Math.min(bytes, to - at) };
  }
}
