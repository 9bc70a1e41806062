/**
 * A block store that tries the cache tiers on other servers before it reads from the volumes. It also counts how many
 * bytes came from each source.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { copyOf } from '../../../base/bytes.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import { type CacheTier, type PartOptions, wholeParts } from '../../cache/cache-tier.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import { ReplicatedBlocks, type ReplicatedBlocksOptions } from '../../replica/replicated-blocks.ts';

/** The maximum number of bytes that may be on their way to the cache tiers. Further blocks are not cached. */
const maxStoringBytes = 64 * 2 ** 20;

/** Counts a read for the metrics. `tier` is `memory`, `volumes` or the name of a cache tier on other servers. */
export type CountRead = (tier: string, bytes: number, bucket: string | undefined) => void;

type CachedBlocksOptions = ReplicatedBlocksOptions & {
  /** The cache tiers, in the order in which they are tried. */
  readonly tiers: readonly CacheTier[];
  readonly countRead: CountRead;
};

export class CachedBlocks extends ReplicatedBlocks {
  readonly #tiers: readonly CacheTier[];
  readonly #countRead: CountRead;
  #storingBytes = 0;

  constructor(options: CachedBlocksOptions) {
    super(options);
    this.#tiers = options.tiers;
    this.#countRead = options.countRead;
  }

  override async read(
    block: BlockLocation,
    options: CallOptions & { readonly range?: ByteRange; readonly skipsTiers?: boolean } = {},
  ): Promise<Uint8Array> {
    if (options.skipsTiers) return super.read(block, options);
    const { range: wanted, signal } = options;
    if (this.#tiers.length === 0) return this.#readVolumes(block, { range: wanted, signal });
    // The range is widened to whole cache parts, so that the result can be stored in the tiers.
    const range = wanted && wholeParts(wanted);
    const bytes =
      (await this.#readTiers(block, { range, signal })) ?? (await this.#readVolumes(block, { range, signal }));
    return wanted === undefined || range === undefined
      ? bytes
      : bytes.subarray(wanted.from - range.from, wanted.to - range.from);
  }

  /** The cache tiers have parts of their own, which would be read twice if a fragment ended within them. */
  override storedRanges(block: BlockLocation, range: ByteRange): readonly ByteRange[] {
    return this.#tiers.length > 0 ? [range] : super.storedRanges(block, range);
  }

  /** The cache tiers need the bytes, so a store with cache tiers returns no file range. */
  override async readOrFileRange(
    ...[block, range, options]: Parameters<ReplicatedBlocks['readOrFileRange']>
  ): ReturnType<ReplicatedBlocks['readOrFileRange']> {
    if (this.#tiers.length > 0) return this.read(block, { signal: options?.signal, range });
    const result = await super.readOrFileRange(block, range, options);
    if (!('span' in result)) this.#countRead('volumes', range.to - range.from, block.bucket);
    return result;
  }

  async #readTiers(block: BlockLocation, options: PartOptions): Promise<Uint8Array | undefined> {
    for (const [at, tier] of this.#tiers.entries()) {
      const cached = await tier.get(block.name, options);
      if (cached === undefined) continue;
      this.#countRead(tier.name, cached.byteLength, block.bucket);
      this.#store(block.name, cached, { tiers: this.#tiers.slice(0, at), range: options.range });
      return cached;
    }
    return undefined;
  }

  async #readVolumes(block: BlockLocation, { range, signal }: PartOptions): Promise<Uint8Array> {
    const bytes = await super.read(block, { signal, ...(range && { range }) });
    this.#countRead('volumes', bytes.byteLength, block.bucket);
    this.#store(block.name, bytes, { tiers: this.#tiers, range });
    return bytes;
  }

  override fileRange(...args: Parameters<ReplicatedBlocks['fileRange']>): ReturnType<ReplicatedBlocks['fileRange']> {
    const fileRange = super.fileRange(...args);
    if (fileRange !== undefined && args[2]?.skipsTiers !== true)
      this.#countRead('volumes', fileRange.span.bytes, args[0].bucket);
    return fileRange;
  }

  /**
   * Also removes the block from the cache tiers. An object in another placement class may use a block with the same
   * name; the next read of that object caches the block again.
   */
  override async purge(...[block, tokens, options]: Parameters<ReplicatedBlocks['purge']>): Promise<boolean> {
    await super.purge(block, tokens, options);
    const purged = await Promise.all(this.#tiers.map((tier) => tier.purge(block.name, options)));
    return purged.every(Boolean);
  }

  /**
   * Stores the bytes in the tiers in the background. They are copied first, because the reader may reuse its buffer.
   */
  #store(
    name: BlockName,
    bytes: Uint8Array,
    { tiers, range }: { readonly tiers: readonly CacheTier[]; readonly range: ByteRange | undefined },
  ): void {
    const { byteLength } = bytes;
    if (tiers.length === 0 || this.#storingBytes + byteLength > maxStoringBytes) return;
    const copy = copyOf(bytes);
    this.#storingBytes += byteLength;
    void Promise.all(tiers.map((tier) => tier.put(name, copy, { range }).catch(throwIfBug))).finally(() => {
      this.#storingBytes -= byteLength;
    });
  }
}

/** Blocks up to this size are kept in the memory cache. */
export const maxCachedBytes = MiB;
