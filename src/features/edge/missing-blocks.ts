/** Keeps count of what a pin still lacks, so that a report costs the same however many blocks are pinned. */
import type { BlockName } from '../../contracts/storage/block-name.ts';
import type { BlockCache } from '../../store/disk-cache/block-cache.ts';

type Sizes = ReadonlyMap<BlockName, { readonly bytes?: number | undefined }>;

export class MissingBlocks {
  bytes = 0;
  readonly #wanted: Sizes;
  readonly #cache: BlockCache;
  readonly #names = new Set<BlockName>();

  constructor(wanted: Sizes, cache: BlockCache) {
    this.#wanted = wanted;
    this.#cache = cache;
  }

  /** Call this once for each wanted block, and whenever the cache has stored or removed a block. */
  update(name: BlockName): void {
    const bytes = this.#wanted.get(name)?.bytes;
    if (bytes === undefined) return;
    if (this.#names.delete(name)) this.bytes -= bytes;
    if (this.#cache.has(name)) return;
    this.#names.add(name);
    this.bytes += bytes;
  }
}
