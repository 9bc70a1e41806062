/** Chooses the blocks that are fetched while a download is still busy with earlier ones. */
import { MiB } from '../../base/units.ts';
import type { Wanted } from './fetcher.ts';

/** This is enough to keep all requests of the downloader busy with blocks of the default size. */
export const maxAheadBytes = 64 * MiB;
/** A member of a fleet reads further ahead, so that many seeders fetch at once. */
export const maxAheadInFleetBytes = 256 * MiB;

export class ReadAhead {
  readonly #blocks: readonly Wanted[];
  readonly #load: (block: Wanted) => Promise<unknown>;
  #requested = 0;

  /** `load` is called at most once for each of the download's blocks. */
  constructor(blocks: readonly Wanted[], load: (block: Wanted) => Promise<unknown>) {
    this.#blocks = blocks;
    this.#load = load;
  }

  /**
   * Requests up to `maxBytes` of blocks, from the one at `at` on. Requests share the link, so a read begins with two,
   * and adds one for each block. Its first bytes then arrive soon.
   */
  advance(at: number, maxBytes: number): void {
    const end = Math.min(this.#blocks.length, 2 * at + 2);
    let next = at;
    for (let bytes = 0; next < end; next++) {
      const block = this.#blocks[next] as Wanted;
      bytes += block.bytes ?? 0;
      if (bytes > maxBytes) break;
      // The reader asks for the block again, and gets any error then.
      if (next >= this.#requested) this.#load(block).catch(() => undefined);
    }
    this.#requested = Math.max(this.#requested, next);
  }
}
