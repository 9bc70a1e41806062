/**
 * Finds the objects that cannot be read, because one of their blocks has no intact copy or too few fragments.
 *
 * Repair works from the volumes' lists of blocks, so it never sees a block whose volumes are all gone. Only the catalog
 * knows that block. Reading the whole catalog is expensive, so the search runs only while a loss is possible: when
 * the volumes that are unavailable may hold too much of a block, when repair has found a block that it cannot read, or
 * when the catalog is an old copy.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { deadline } from '../../base/clock.ts';
import { type CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { LostData, LostObject } from '../../contracts/admin/object-data.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { bucketOfVersion, versionCodec, versionsIn } from '../catalog/records/version.ts';
import { versionIdOf } from '../catalog/stamps.ts';
import type { KeyRange } from '../catalog/stored.ts';
import type { Revision } from '../kv/kv.ts';
import type { FindGarbage } from '../object/collect/known-references.ts';
import { summarizeHoldings } from '../replica/holdings.ts';
import { seemsIntact, volumesAway } from '../replica/readability.ts';
import type { Storage } from '../startup/storage.ts';
import { type ContentCheck, checkContents, findDoubtful } from './check-contents.ts';
import { findRisk, isAtRisk, isOnlyGarbage, mayBeAtRisk, type Risk, type RiskOptions } from './data-at-risk.ts';

/** A lost object, and those of its blocks that have no intact copy. */
type LostObjectBlocks = { readonly object: LostObject; readonly blocks: readonly string[] };
type Step = { readonly records: number; readonly next: Uint8Array; readonly found: readonly LostObjectBlocks[] };

type Search = CallOptions & Partial<Pick<JobControl, 'advance'>>;

export async function* findLostObjects(storage: Storage, options: Search = {}): AsyncGenerator<LostObjectBlocks> {
  for await (const { records, found } of searchRisk(storage, await findRisk(storage, options), emptyBytes, options)) {
    options.advance?.(records);
    yield* found;
  }
}

/** Looks up every block of the versions whose keys start with `prefix`. */
async function* findLostIn(
  storage: Storage,
  bucket: BucketRecord,
  { prefix, signal }: CallOptions & { readonly prefix: string },
): AsyncGenerator<LostObjectBlocks> {
  const range = versionsIn(bucket.id, prefix);
  for await (const { found } of searchBucket(storage, bucket, range, { signal, isAtRisk: () => true })) yield* found;
}

/** Searches the buckets in the order of their names, and begins at the key `from` if that is in one of them. */
async function* searchRisk(storage: Storage, risk: Risk, from: Uint8Array, call: CallOptions): AsyncGenerator<Step> {
  // Reports and passes of the repair replace these sets, and a block must not slip through between two of them.
  const steady = { ...storage, unreadable: { own: risk.unreadable, elsewhere: new Set<string>() } };
  const check = { signal: call.signal, isAtRisk: (block: BlockAddress) => isAtRisk(risk, block) };
  const first = bucketAt(risk, from);
  for (const bucket of risk.buckets.slice(Math.max(0, first))) {
    const range = versionsIn(bucket.id);
    yield* searchBucket(steady, bucket, bucket === risk.buckets[first] ? { ...range, from } : range, check);
  }
}

function bucketAt({ buckets }: Risk, key: Uint8Array): number {
  const id = bucketOfVersion(key);
  return buckets.findIndex((bucket) => bucket.id === id);
}

async function* searchBucket(
  storage: Storage,
  bucket: BucketRecord,
  range: KeyRange,
  options: Pick<ContentCheck<string>, 'signal' | 'isAtRisk'>,
): AsyncGenerator<Step> {
  const { own, elsewhere } = storage.unreadable;
  const keyOf = ({ classId, name }: BlockAddress) => `${classId} ${name}`;
  const check: ContentCheck<string> = {
    ...options,
    counts: (_, block) => !own.has(keyOf(block)) && !elsewhere.has(keyOf(block)),
    examine: async (block) => ((await seemsIntact(storage, block, options)) ? undefined : keyOf(block)),
  };
  const hasVersions = (bucket.versioning ?? 'never') !== 'never';
  for await (const step of checkContents(storage, versionCodec, range, check)) {
    const found = step.found.map(({ record, findings: blocks }) => {
      const version = hasVersions ? { versionId: versionIdOf(record) } : {};
      return { object: { bucket: bucket.name, key: record.key, ...version, bytes: record.bytes }, blocks };
    });
    yield { ...step, found };
  }
}

const nothingLost: LostData = { blocks: 0, objects: 0, examples: [] };
const maxExamples = 5;
/** A block that several objects use is counted once, but only this many blocks are remembered to detect duplicates. */
const maxDistinctBlocks = 200_000;

export async function countLost(storage: Storage, job: Search): Promise<LostData> {
  const distinct = new Set<string>();
  let lost = nothingLost;
  for await (const found of findLostObjects(storage, job)) lost = withObject(lost, found, distinct);
  return lost;
}

function withObject(lost: LostData, found: LostObjectBlocks, distinct: Set<string>): LostData {
  let { blocks } = lost;
  for (const block of found.blocks) {
    if (!distinct.has(block)) blocks += 1;
    if (distinct.size < maxDistinctBlocks) distinct.add(block);
  }
  return { blocks, objects: lost.objects + 1, examples: [...lost.examples, found.object].slice(0, maxExamples) };
}

/** How long `status` waits for a search. This is long enough for a small store. */
const waitMs = 2_000;
/**
 * A search that is repeated only because of new commits must wait, so that such searches take at most a tenth of the
 * time.
 */
const restFactor = 10;
const minShownAgeMs = 60_000;

/** These findings are from the records before `next`. The search has covered at least `risk` in all of them. */
type Progress = {
  readonly risk: Risk;
  lost: LostData;
  next: Uint8Array;
  readonly distinct: Set<string>;
  readonly revision: Revision;
  readonly beganMs: number;
};

type Result = Progress & { readonly tookMs: number; readonly validUntilMs: number };

/**
 * Caches the result of the last search. If the result is outdated when it is requested, a new search starts. No
 * position is stored, because another process could not tell whether the volumes had returned in between.
 */
export class LossSearch {
  /** Why the last search has failed, if it has. */
  failure: CopysetError | undefined;
  readonly #storage: Storage;
  readonly #jobs: Jobs;
  readonly #findGarbage: FindGarbage;
  /** A running search stops when a caller finds that the risk has ended. */
  #isAtRisk = false;
  #last: Result | undefined;
  #unfinished: Progress | undefined;
  /** The id of a search that has outlasted a caller's wait. Later callers do not wait for it. */
  #slowJob: string | undefined;

  constructor(storage: Storage, jobs: Jobs, findGarbage = storage.collector.findGarbage) {
    this.#storage = storage;
    this.#jobs = jobs;
    this.#findGarbage = findGarbage;
  }

  /** Returns those of the blocks that may be lost or damaged, without a search of the whole store. */
  findDoubtful<Block extends Pick<BlockAddress, 'name' | 'classId'>>(
    blocks: readonly Block[],
    options: CallOptions,
  ): Promise<Block[]> {
    return findDoubtful(this.#storage, blocks, options);
  }

  /** Returns the lost data, or undefined if the search has not finished yet. */
  async current(options: RiskOptions = {}): Promise<LostData | undefined> {
    const { kv, clock } = this.#storage.repair;
    const risk = await findRisk(this.#storage, options);
    // The part of the repair queue that is still unread may put any partition at risk.
    if (risk.away.length > 0 && (options.holdings?.backlog?.readPercent ?? 100) < 100) return undefined;
    this.#isAtRisk = risk.buckets.length > 0 && !(await this.#isOnlyGarbage(risk, options));
    if (!this.#isAtRisk) {
      this.#unfinished = undefined;
      this.#last = undefined;
      this.failure = undefined;
      return nothingLost;
    }
    const { revision } = await kv.status(options);
    if (!this.#isFresh(risk, revision)) {
      const id = this.#jobs.start({ kind: 'loss-search', unit: 'records' }, (job) => this.#search(risk, job));
      using limit = deadline(clock, waitMs, 'the search for lost objects', options);
      // After a timeout, the search continues in the background. After a failure, the next caller continues it.
      if (id !== this.#slowJob) await this.#jobs.finished(id, limit).catch(throwIfBug);
      this.#slowJob = id;
    }
    const result = this.#last;
    if (result === undefined || !covers(result, risk)) return undefined;
    const ageMs = Math.round(clock.monotonicMs() - result.beganMs);
    return result.revision === revision || ageMs < minShownAgeMs ? result.lost : { ...result.lost, ageMs };
  }

  /** A write may commit a reference to garbage at any time, so the answer is never cached. */
  async #isOnlyGarbage(risk: Risk, call: CallOptions): Promise<boolean> {
    // The report of a known loss must not wait for another node.
    if (this.#last !== undefined && this.#last.lost.objects > 0) return false;
    using limit = deadline(this.#storage.repair.clock, waitMs, 'the check for garbage', call);
    return await isOnlyGarbage(risk, this.#findGarbage, limit);
  }

  #isFresh(risk: Risk, revision: Revision): boolean {
    const last = this.#last;
    if (last === undefined || !covers(last, risk)) return false;
    const isResting = this.#storage.repair.clock.monotonicMs() < last.validUntilMs;
    // Even an unrelated volume may have an extra copy, so a search that is cheap is repeated at once.
    if (last.risk.away.join() !== risk.away.join()) return isResting && last.tookMs > waitMs;
    return isResting || last.revision === revision;
  }

  async #search(initial: Risk, job: JobControl): Promise<void> {
    try {
      for (let risk = initial; !(await this.#searchWhileSteady(risk, job)) && this.#isAtRisk;) {
        const holdings = await summarizeHoldings(this.#storage, job);
        risk = await findRisk(this.#storage, { signal: job.signal, holdings });
      }
      this.failure = undefined;
    } catch (error) {
      this.failure = toCopysetError(error);
      throw error;
    }
  }

  /** Returns false if a volume has come or gone, or the risk has ended. The last step then does not count. */
  async #searchWhileSteady(risk: Risk, job: JobControl): Promise<boolean> {
    const { repair } = this.#storage;
    const startedMs = repair.clock.monotonicMs();
    const progress = await this.#progressFor(risk, job);
    this.#unfinished = progress;
    for await (const { records, next, found } of searchRisk(this.#storage, risk, progress.next, job)) {
      if (!this.#isAtRisk || volumesAway(this.#storage).join() !== risk.away.join()) return false;
      for (const each of found) progress.lost = withObject(progress.lost, each, progress.distinct);
      progress.next = next;
      job.advance(records);
    }
    const tookMs = repair.clock.monotonicMs() - startedMs;
    this.#last = { ...progress, tookMs, validUntilMs: startedMs + restFactor * tookMs };
    this.#unfinished = undefined;
    return true;
  }

  async #progressFor(risk: Risk, call: CallOptions): Promise<Progress> {
    const { kv, clock } = this.#storage.repair;
    const earlier = this.#unfinished;
    if (earlier && covers(earlier, risk) && bucketAt(risk, earlier.next) >= 0) return { ...earlier, risk };
    const { revision } = await kv.status(call);
    return { risk, revision, lost: nothingLost, next: emptyBytes, distinct: new Set(), beganMs: clock.monotonicMs() };
  }
}

/**
 * Whether a search still answers the question. If nothing was lost, fewer causes cannot change that. This is common,
 * because the remains of aborted uploads are unreadable until they are collected.
 */
function covers({ risk: searched, lost }: Progress, risk: Risk): boolean {
  const isCovered = (cause: 'volumes' | 'unreadable') =>
    risk[cause].isSubsetOf(searched[cause]) && (lost.objects === 0 || risk[cause].size === searched[cause].size);
  const isSameArea = risk.isGeneral === searched.isGeneral && risk.partitions.isSubsetOf(searched.partitions);
  return isSameArea && isCovered('volumes') && isCovered('unreadable');
}

/** Returns the first lost object at one of the paths, each of which is a key, or a folder that ends with a slash. */
export async function findLostAt(
  storage: Storage,
  bucket: BucketRecord,
  paths: Iterable<string>,
  call: CallOptions,
): Promise<{ readonly key: string; readonly path: string } | undefined> {
  if (!(await mayBeAtRisk(storage, bucket, call))) return undefined;
  for (const path of paths)
    for await (const { object } of findLostIn(storage, bucket, { ...call, prefix: path }))
      if (path.endsWith('/') || object.key === path) return { key: object.key, path };
  return undefined;
}
