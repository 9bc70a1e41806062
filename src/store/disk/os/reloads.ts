/**
 * Notices when bytes that were read from a file may come from the device a second time, and so may differ. That takes
 * an eviction, and then a read nearby that misses the page cache, because the kernel reads ahead.
 */
import { libc } from '../../../base/os/libc.ts';
import { systemRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';

type Range = { readonly from: number; readonly to: number };

/** How far the kernel is assumed to read around a request. */
const [behindBytes, aheadBytes] = [2 * MiB, 32 * MiB];
const maxRanges = 32;

export class Reloads {
  /** This changes before bytes may be loaded again. It begins at random, because a file may be opened again. */
  generation = systemRandom.integer(2 ** 32);
  /** The ranges read in this generation. If there were too many to remember, any miss begins a new one. */
  #ranges: Range[] | undefined = [];

  beforeRead(fd: number, position: number, bytes: number): void {
    const isCached = (from: number, to: number) =>
      from >= to || libc?.isResident({ fd, position: from, bytes: to - from });
    if (isCached(position, position + bytes)) return;
    const [first, end] = [position - behindBytes, position + bytes + aheadBytes];
    if (this.#ranges?.every(({ from, to }) => isCached(Math.max(from, first), Math.min(to, end)))) return;
    this.generation += 1;
    this.#ranges = [];
  }

  afterRead(position: number, bytes: number): void {
    if (this.#ranges === undefined) return;
    let joined = { from: position, to: position + bytes };
    const apart: Range[] = [];
    for (const range of this.#ranges) {
      if (range.to < joined.from || range.from > joined.to) apart.push(range);
      else joined = { from: Math.min(range.from, joined.from), to: Math.max(range.to, joined.to) };
    }
    this.#ranges = apart.length < maxRanges ? [...apart, joined] : undefined;
  }
}
