/**
 * A block can cross a link as its difference from a *base*, which is similar data that both ends have. Nobody says
 * which data that is, and keys are only hints: an upload to the hub is replicated before it has a name. So when a
 * receiver lacks a block of a large version, it searches the same bucket:
 *
 * 1. It lists the versions of about the same size, and ranks them by their keys (candidates.ts).
 * 2. It compares samples of the new version with the best candidates that it has (`Samples`).
 * 3. For each block, it names the corresponding bytes of the most similar candidate (receiver.ts).
 *
 * A wrong choice only costs time, because the downloader checks the hash of every block that it rebuilds.
 * docs/design/sites.md gives the reasons.
 */
import { type CallOptions, throwIfAborted } from '../../../../base/async/abort.ts';
import { Steps } from '../../../../base/async/steps.ts';
import { concatBytes } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/clock.ts';
import { BoundedMap } from '../../../../base/collections/bounded-map.ts';
import { isCopysetError, throwIfBug } from '../../../../base/errors.ts';
import { TeamSemaphore } from '../../../../base/teams/team-semaphore.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import { haveSameBlocks, type VersionRecord } from '../../../../store/catalog/records/version.ts';
import type { PlacedRef } from '../../../../store/object/content/manifest.ts';
import { idOf } from '../../protocol/core/merge.ts';
import type { Base } from '../differences/base.ts';
import { type Candidate, type Candidates, folderOf, mayHaveBase, rankCandidates, withSameName } from './candidates.ts';
import { alignedRanges, type Receiver } from './receiver.ts';

/** A smaller block gets no base, because it would hardly pay for the samples. */
export const minBlockBytes = 16 * KiB;
/** A choice is made again after this time, because its base may have been deleted or evicted. */
const choiceLifetimeMs = 60_000;
const maxChoices = 256;

/** A larger file pays for more comparisons, which a model with hundreds of unnamed shards needs. */
const bytesPerComparison = 8 * MiB;
const minComparisons = 32;
/** This limit also counts the candidates that were deleted, or that an edge has not cached. */
const maxCandidates = 512;
const candidatesAtOnce = 8;
/** A candidate with this share of equal bytes ends the search. */
const sufficientShare = 0.95;

/** After this many failures in a row, a folder gets only one full search for each `bytesPerRetry` of its files. */
const maxFailures = 8;
const bytesPerRetry = 128 * MiB;
const maxFolders = 1_024;

/** The signal ends all searches. */
export type BaseFinderOptions = CallOptions & {
  readonly candidates: Candidates;
  readonly receiver: Receiver;
  readonly clock: Clock;
};

type Choice = { readonly base: Promise<VersionRecord | undefined>; expiresMs: number };

/** Finds the bases for the blocks of one bucket. */
export class BaseFinder {
  readonly #options: BaseFinderOptions;
  readonly #call: CallOptions;
  readonly #choices = new BoundedMap<string, Choice>(maxChoices);
  readonly #folders = new BoundedMap<string, { failures: number; skippedBytes: number }>(maxFolders);
  /** Each search holds a list of candidates. The memory for arriving blocks bounds the queue. */
  readonly #searches = new TeamSemaphore('searches for bases', {
    capacity: Infinity,
    capacityOfTeam: 8,
    maxWaitersOfTeam: Infinity,
  });

  constructor(options: BaseFinderOptions) {
    this.#options = options;
    this.#call = { signal: options.signal };
  }

  /**
   * Returns the base for a block of the version, or undefined if there is none. The blocks of a version share one
   * search. Rejects only if the sender is unreachable, or if the signal has aborted.
   */
  async find(version: VersionRecord, block: PlacedRef): Promise<(Base & { readonly classId: number }) | undefined> {
    if (!mayHaveBase(version) || block.ref.bytes < minBlockBytes) return undefined;
    const { receiver, signal } = this.#options;
    try {
      const base = await this.#choose(version, block);
      if (base === undefined) return undefined;
      const window = { from: block.at, to: block.at + block.ref.bytes };
      const ranges = await alignedRanges(receiver, { version, base }, window, this.#call);
      // With a base that is not here, the block would cross the link twice.
      const areHere = await Promise.all(ranges.map(async (range) => (await receiver.has?.(range, this.#call)) ?? true));
      if (ranges.length === 0 || areHere.includes(false)) return undefined;
      return { classId: base.classId, ranges, read: (range, call) => receiver.read(base, range, call) };
    } catch (error) {
      throwIfAborted(signal);
      throwIfBug(error);
      if (!isCopysetError(error, 'site.unreachable')) return undefined;
      this.#choices.delete(idOf(version));
      throw error;
    }
  }

  /** Whether the receiver has a similar version. Rejects if the samples cannot be read. */
  async hasBase(version: VersionRecord): Promise<boolean> {
    const [first] = await this.#options.receiver.blocksIn(version, { from: 0, to: 1 }, this.#call);
    return first !== undefined && (await this.#choose(version, first)) !== undefined;
  }

  #choose(version: VersionRecord, block: PlacedRef): Choice['base'] {
    const { clock } = this.#options;
    const known = this.#choices.get(idOf(version));
    if (known !== undefined && clock.monotonicMs() < known.expiresMs) return known.base;
    const base = this.#search(version, block).finally(() => {
      choice.expiresMs = clock.monotonicMs() + choiceLifetimeMs;
    });
    const choice: Choice = { base, expiresMs: Number.POSITIVE_INFINITY };
    this.#choices.set(idOf(version), choice);
    return base;
  }

  async #search(version: VersionRecord, block: PlacedRef): Choice['base'] {
    using _ = await this.#searches.acquire(1, this.#call);
    const similar = await this.#options.candidates.similarTo(version, this.#call);
    if (similar.length === 0) return undefined;
    const folder = this.#folders.getOrInsertComputed(folderOf(version), () => ({ failures: 0, skippedBytes: 0 }));
    const isFull = folder.failures < maxFailures || folder.skippedBytes + version.bytes >= bytesPerRetry;
    folder.skippedBytes = isFull ? 0 : folder.skippedBytes + version.bytes;
    // One file of the same name is always tried, because weights may follow many files of an optimizer.
    const ranking = { ...this.#options, count: isFull ? maxCandidates : 1 };
    const ranked = await rankCandidates(version, isFull ? similar : withSameName(version, similar), ranking);
    const base = await this.#mostSimilar(version, block, ranked);
    folder.failures = base === undefined ? folder.failures + 1 : 0;
    return base;
  }

  /** Of two candidates that are equally similar, the earlier one wins. */
  async #mostSimilar(version: VersionRecord, block: PlacedRef, ranked: readonly Candidate[]): Choice['base'] {
    const { candidates, receiver, clock } = this.#options;
    const steps = new Steps(clock);
    const samples = await Samples.choose(receiver, version, block, this.#call);
    const compare = async (candidate: Candidate) => {
      if (steps.isPauseDue()) await steps.pause(this.#call);
      const base = await candidates.read(candidate, this.#call);
      // A copy of the version would match best, but it lacks the same blocks.
      if (base === undefined || haveSameBlocks(base, { ...version, classId: base.classId })) return [];
      const share = await samples.compareWith(base, this.#call);
      return share === undefined ? [] : [{ base, share }];
    };
    let best: { readonly base?: VersionRecord; readonly share: number } = { share: 0 };
    let left = Math.max(minComparisons, version.bytes / bytesPerComparison);
    for (let at = 0; at < ranked.length && left > 0 && best.share < sufficientShare; at += candidatesAtOnce) {
      const matches = (await Promise.all(ranked.slice(at, at + candidatesAtOnce).map(compare))).flat();
      for (const match of matches) if (match.share > best.share) best = match;
      left -= matches.length;
    }
    return best.base;
  }
}

const sampleBytes = 2 * KiB;
/** A fine-tune has 29 to 50 % of its bytes in common with its model, and another layer at most 15 %. */
const minEqualShare = 0.2;

/** Compares small samples of a version that is still at the sender with the same places in other versions. */
class Samples {
  readonly #receiver: Receiver;
  readonly #version: VersionRecord;
  /** The samples are the ends of these blocks, because a request for a block can skip its start. */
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
      const download = () => this.#receiver.downloadEnd(this.#version, block, sampleBytes, options);
      const sample = await this.#downloads.getOrInsertComputed(block, download);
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
