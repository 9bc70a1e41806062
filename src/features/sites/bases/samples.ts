/** Compares small samples of a version that is still at the sender with the same places in other versions. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { getOrCreate } from '../../../base/memoize.ts';
import { KiB } from '../../../base/units.ts';
import type { VersionRecord } from '../../../store/catalog/records/version.ts';
import type { PlacedRef } from '../../../store/object/content/manifest.ts';
import { alignedRanges, type Receiver } from './receiver.ts';

const sampleBytes = 2 * KiB;
/** A fine-tune has 29 to 50 % of its bytes in common with its model, and another layer at most 15 %. */
const minEqualShare = 0.2;

export class Samples {
  readonly #receiver: Receiver;
  readonly #version: VersionRecord;
  /** The samples are the ends of these blocks, because senders of every release can send the end of a block. */
  readonly #blocks: readonly PlacedRef[];
  readonly #downloads = new Map<PlacedRef, Promise<Uint8Array>>();

  private constructor(receiver: Receiver, version: VersionRecord, blocks: readonly PlacedRef[]) {
    this.#receiver = receiver;
    this.#version = version;
    this.#blocks = blocks;
  }

  /**
   * Chooses two places, because one may hold zeros or a constant tensor. An edge may have only the part of a base that
   * its clients read, so one place is the wanted block, unless that may be a header or an index.
   */
  static async choose(receiver: Receiver, version: VersionRecord, wanted: PlacedRef, options: CallOptions) {
    const third = Math.floor(version.bytes / 3);
    const isInner = wanted.at > 0 && wanted.at + wanted.ref.bytes < version.bytes;
    const first = isInner ? wanted.at : third;
    const blocks: PlacedRef[] = [];
    for (const from of [first, first < version.bytes / 2 ? 2 * third : third]) {
      const [block] = (await receiver.blocksIn(version, { from, to: from + 1 }, options).catch(throwIfBug)) ?? [];
      if (block !== undefined && block.ref.bytes >= sampleBytes && block.at !== blocks[0]?.at) blocks.push(block);
    }
    return new Samples(receiver, version, blocks.length > 0 ? blocks : [wanted]);
  }

  /**
   * Returns the share of equal bytes, or 0 if no sample is similar. Returns undefined, without using the link, if the
   * receiver has none of the places in `base`. Rejects if a sample cannot be fetched.
   */
  async compareWith(base: VersionRecord, options: CallOptions): Promise<number | undefined> {
    const compare = async (block: PlacedRef) => {
      const own = await this.#readIn(base, block, options).catch(throwIfBug);
      if (own?.byteLength !== sampleBytes) return undefined;
      const download = () => this.#receiver.downloadEnd(this.#version, block, sampleBytes);
      const sample = await getOrCreate(this.#downloads, block, download);
      return sample.reduce((equal, byte, at) => equal + Number(byte === own[at]), 0) / sampleBytes;
    };
    const shares = (await Promise.all(this.#blocks.map(compare))).filter((share) => share !== undefined);
    if (shares.length === 0) return undefined;
    if (Math.max(...shares) < minEqualShare) return 0;
    return shares.reduce((sum, share) => sum + share) / this.#blocks.length;
  }

  async #readIn(base: VersionRecord, { at, ref }: PlacedRef, options: CallOptions): Promise<Uint8Array> {
    const window = { from: at + ref.bytes - sampleBytes, to: at + ref.bytes };
    const ranges = await alignedRanges(this.#receiver, { version: this.#version, base }, window, options);
    const pieces = await Promise.all(ranges.map((range) => this.#receiver.read(base, range, options)));
    return concatBytes(...pieces.filter((piece) => piece !== undefined));
  }
}
