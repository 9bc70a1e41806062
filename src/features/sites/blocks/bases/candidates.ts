/**
 * Remembers the names and sizes of a bucket's large versions, because the catalog has no index by size. The list is
 * only a hint: it may lack versions, and it may have versions that were deleted.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { eachInSteps, Steps } from '../../../../base/async/steps.ts';
import type { Clock } from '../../../../base/clock.ts';
import { BoundedMap } from '../../../../base/collections/bounded-map.ts';
import { MiB } from '../../../../base/units.ts';
import type { BucketId } from '../../../../contracts/storage/ids.ts';
import {
  type VersionName,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionsIn,
} from '../../../../store/catalog/records/version.ts';
import { readRecord, scanRecords } from '../../../../store/catalog/stored.ts';
import type { Kv } from '../../../../store/kv/kv.ts';
import { idOf } from '../../protocol/core/merge.ts';

/** Decodes only the fields that the list needs. */
export const candidateDecoder = versionCodec.only('key', 'stamp', 'site', 'bytes', 'encryption');

export type Candidate = VersionName & Pick<VersionRecord, 'bytes' | 'encryption'>;

export const minVersionBytes = 8 * MiB;
const maxSizeDifferenceBytes = MiB;
const maxRemembered = 20_000;
const maxScannedRecords = 100_000;
const sortedAtOnce = 512;
/** A key can have a thousand folders. Comparing all of them for a full list would block the process for a second. */
const maxComparedNames = 16;
const minRefillPauseMs = 10 * 60_000;

/** Whether the version can have a base, or be one. */
export function mayHaveBase({ bytes, encryption }: Candidate): boolean {
  return bytes >= minVersionBytes && encryption === undefined;
}

export function folderOf({ key }: Candidate): string {
  return key.slice(0, key.lastIndexOf('/') + 1);
}

/** Returns the candidates that have the version's file name, in any folder. */
export function withSameName(version: Candidate, candidates: readonly Candidate[]): Candidate[] {
  const name = version.key.slice(folderOf(version).length);
  const ending = `/${name}`;
  return candidates.filter(({ key }) => key === name || key.endsWith(ending));
}

/**
 * Orders the candidates by how much of the path's end they share with the version, then by how much of its beginning,
 * and then with the newest first. So `step-2/rank-7/model.pt` prefers `step-1/rank-7/` to `step-2/rank-6/`.
 */
export async function rankCandidates(
  version: Candidate,
  candidates: readonly Candidate[],
  options: SortOptions,
): Promise<Candidate[]> {
  const [first, last] = [firstNames(version), lastNames(version)];
  const scored = candidates.values().map((candidate) => ({
    candidate,
    beginning: sharedLength(first, firstNames(candidate)),
    end: sharedLength(last, lastNames(candidate)),
  }));
  const best = await sortInSteps(
    scored,
    (a, b) => b.end - a.end || b.beginning - a.beginning || b.candidate.stamp - a.candidate.stamp,
    options,
  );
  return best.map(({ candidate }) => candidate);
}

/** Only the first `count` items are kept. */
type SortOptions = CallOptions & { readonly clock: Clock; readonly count: number };

/** Sorting is fast if most of the list is sorted already, so each step adds a few items. */
async function sortInSteps<T>(items: Iterable<T>, compare: (a: T, b: T) => number, options: SortOptions): Promise<T[]> {
  const sorted: T[] = [];
  let added = 0;
  const add = (item: T) => {
    sorted.push(item);
    if (++added % sortedAtOnce === 0) sorted.sort(compare).splice(options.count);
  };
  await eachInSteps(options.clock, items, add, options);
  return sorted.sort(compare).slice(0, options.count);
}

function firstNames({ key }: Candidate): string[] {
  return key.split('/', maxComparedNames);
}

/** Returns the file name, and then the folders above it. */
function lastNames({ key }: Candidate): string[] {
  const names: string[] = [];
  for (let end = key.length; end > 0 && names.length < maxComparedNames;) {
    const slash = key.lastIndexOf('/', end - 1);
    names.push(key.slice(slash + 1, end));
    end = slash;
  }
  return names;
}

function sharedLength(left: readonly string[], right: readonly string[]): number {
  const different = left.findIndex((name, at) => name !== right[at]);
  return different < 0 ? left.length : different;
}

function isCandidateFor(version: Candidate, other: Candidate): boolean {
  const isItself = other.stamp === version.stamp && idOf(other) === idOf(version);
  return !isItself && mayHaveBase(other) && Math.abs(other.bytes - version.bytes) < maxSizeDifferenceBytes;
}

type Catalog = { readonly kv: Kv; readonly clock: Clock };

export class Candidates {
  readonly #catalog: Catalog;
  readonly #bucket: BucketId;
  readonly #known = new BoundedMap<string, Candidate>(maxRemembered);
  #refill: { readonly beganMs: number; readonly ended: Promise<void> } | undefined;

  constructor(catalog: Catalog, bucket: BucketId) {
    this.#catalog = catalog;
    this.#bucket = bucket;
  }

  /** Adds a version that the catalog now has, unless it is too small or encrypted. */
  note(version: Candidate): void {
    const { key, stamp, site, bytes } = version;
    if (mayHaveBase(version)) this.#known.set(idOf(version), { key, stamp, site, bytes });
  }

  /**
   * Returns the other versions of about the same size, in no order. The first call fills the list from the catalog.
   * A call that finds nothing does so again, at most every ten minutes, because the last scan may have ended elsewhere.
   */
  async similarTo(version: Candidate, options: CallOptions): Promise<Candidate[]> {
    const isSimilar = (other: Candidate) => isCandidateFor(version, other);
    const nowMs = this.#catalog.clock.monotonicMs();
    if (!this.#refill || (nowMs - this.#refill.beganMs > minRefillPauseMs && !this.#known.values().some(isSimilar))) {
      const ended = this.#fillAround(version, options).catch((error: unknown) => {
        this.#refill = undefined;
        throw error;
      });
      this.#refill = { beganMs: nowMs, ended };
    }
    await this.#refill.ended;
    return [...this.#known.values()].filter(isSimilar);
  }

  /** Whether one of the versions that are still arriving is the first candidate, or the first with the same name. */
  async isWorthWaiting(version: Candidate, arriving: readonly Candidate[], options: CallOptions): Promise<boolean> {
    const coming = arriving.filter((other) => isCandidateFor(version, other));
    if (coming.length === 0) return false;
    const here = await this.similarTo(version, options);
    return here.length === 0 || (withSameName(version, coming).length > 0 && withSameName(version, here).length === 0);
  }

  /** Returns the version's record. If the version has been deleted, the list forgets it. */
  async read(name: VersionName, options: CallOptions): Promise<VersionRecord | undefined> {
    const stored = await readRecord(this.#catalog.kv, versionCodec, versionKey(this.#bucket, name), options);
    if (stored === undefined) this.#known.delete(idOf(name));
    return stored?.record;
  }

  async #fillAround({ key }: Candidate, options: CallOptions): Promise<void> {
    const { clock } = this.#catalog;
    const steps = new Steps(clock);
    const found: Candidate[] = [];
    let scanned = 0;
    for await (const { record } of this.#scanOutwards(key, options)) {
      if (mayHaveBase(record)) found.push(record);
      scanned += 1;
      if (scanned === maxScannedRecords) break;
      if (steps.isPauseDue()) await steps.pause(options);
    }
    const all = [...found, ...this.#known.values()];
    const newest = await sortInSteps(all, (a, b) => b.stamp - a.stamp, { ...options, clock, count: maxRemembered });
    await eachInSteps(clock, newest.reverse(), (version) => this.note(version), options);
  }

  /** Yields the versions of the key, then the rest of its folder, then the rest of each folder above. */
  async *#scanOutwards(key: string, options: CallOptions) {
    const { kv } = this.#catalog;
    const folders = ['', ...key.matchAll(/\//g).map(({ index }) => key.slice(0, index + 1))];
    let inner = versionsIn(this.#bucket, key);
    yield* scanRecords(kv, candidateDecoder, inner, options);
    for (const folder of folders.toReversed().filter((each) => each !== key)) {
      const outer = versionsIn(this.#bucket, folder);
      yield* scanRecords(kv, candidateDecoder, { from: outer.from, to: inner.from }, options);
      yield* scanRecords(kv, candidateDecoder, { from: inner.to, to: outer.to }, options);
      inner = outer;
    }
  }
}
