/**
 * Finds the objects that cannot be read, because one of their blocks has no intact copy or too few fragments.
 *
 * Repair works from the volumes' lists of blocks, so it never sees a block whose volumes are all gone. Only the catalog
 * knows that block. Reading the whole catalog is expensive, so the search runs only while a loss is possible: when
 * the volumes that are unavailable may hold too much of a block, when repair has found a block that it cannot read, or
 * when the catalog is an old copy.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { LostData, LostObject } from '../../clients/admin/object-data.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { allMoves, moveCodec } from '../catalog/records/move.ts';
import { allRepairs } from '../catalog/records/repair-entry.ts';
import { type Content, versionCodec, versionsIn } from '../catalog/records/version.ts';
import { versionIdOf } from '../catalog/stamps.ts';
import { collectRecords, scanRecords } from '../catalog/stored.ts';
import type { Revision } from '../kv/kv.ts';
import type { Holdings } from '../replica/core/may-fail.ts';
import { readHoldings } from '../replica/holdings.ts';
import { classesAtRisk, countUnreadable, seemsIntact, volumesAway } from '../replica/readability.ts';
import type { Storage } from '../startup/storage.ts';
import { blocksIn } from './missing-copies.ts';

/** A lost object, and those of its blocks that have no intact copy. */
type LostObjectBlocks = { readonly object: LostObject; readonly blocks: readonly string[] };

type Search = CallOptions & Partial<Pick<JobControl, 'advance'>>;

export async function* findLostObjects(storage: Storage, options: Search = {}): AsyncGenerator<LostObjectBlocks> {
  // Reports and passes of the repair replace these sets, and a block must not slip through between two of them.
  const steady = { ...storage, unreadable: { ...storage.unreadable } };
  for (const bucket of await bucketsAtRisk(steady, { signal: options.signal }))
    yield* findLostIn(steady, bucket, options);
}

/** Looks up every block of the versions in a bucket, or of those whose keys start with `prefix`. */
export async function* findLostIn(
  storage: Storage,
  bucket: BucketRecord,
  options: Search & { readonly prefix?: string },
): AsyncGenerator<LostObjectBlocks> {
  const call = { signal: options.signal };
  const hasVersions = (bucket.versioning ?? 'never') !== 'never';
  const range = versionsIn(bucket.id, options.prefix);
  for await (const { record } of scanRecords(storage.repair.kv, versionCodec, range, call)) {
    options.advance?.(1);
    const blocks = await lostBlocksOf(storage, record, call);
    if (blocks.length === 0) continue;
    const version = hasVersions ? { versionId: versionIdOf(record) } : {};
    yield { object: { bucket: bucket.name, key: record.key, ...version, bytes: record.bytes }, blocks };
  }
}

async function lostBlocksOf(storage: Storage, content: Content, options: CallOptions): Promise<string[]> {
  const lost: string[] = [];
  for await (const address of blocksIn(storage, content, options))
    if (!(await seemsIntact(storage, address, options))) lost.push(`${address.classId} ${address.name}`);
  return lost;
}

/** A caller that has just read the holdings passes them, which saves a pass over the repair queue. */
type RiskOptions = CallOptions & { readonly holdings?: Holdings };

/**
 * Returns the buckets that may have lost objects. A bucket that is being moved counts regardless of its number of
 * copies, because some of its objects may still have fewer.
 */
export async function bucketsAtRisk(
  storage: Storage,
  { holdings, ...options }: RiskOptions,
): Promise<readonly BucketRecord[]> {
  if (storage.history?.isOld === true) return listBuckets(storage.repair.kv, options);
  const away = volumesAway(storage);
  if (away.length === 0 && countUnreadable(storage) === 0) return [];
  const { kv } = storage.repair;
  const moving = new Set((await collectRecords(kv, moveCodec, allMoves, options)).map(({ bucket }) => bucket));
  const atRisk = classesAtRisk(holdings ?? (await readHoldings(storage, options)), away);
  return (await listBuckets(kv, options)).filter(
    (bucket) => countUnreadable(storage) > 0 || moving.has(bucket.name) || atRisk.has(classOf(bucket)),
  );
}

const maxRepairsRead = 200;

/** The exact answer needs the whole repair queue. If that is long, looking up a few objects' blocks is cheaper. */
export async function mayBeAtRisk(storage: Storage, bucket: BucketRecord, call: CallOptions): Promise<boolean> {
  if (countUnreadable(storage) > 0) return true;
  const isAnyAway = volumesAway(storage).length > 0;
  if (isAnyAway && (await storage.repair.kv.range({ ...allRepairs, limit: maxRepairsRead }, call)).more) return true;
  return (await bucketsAtRisk(storage, call)).some(({ id }) => id === bucket.id);
}

const nothingLost: LostData = { blocks: 0, objects: 0, examples: [] };
const maxExamples = 5;
/** A block that several objects use is counted once, but only this many blocks are remembered to detect duplicates. */
const maxDistinctBlocks = 200_000;

export async function countLost(storage: Storage, job: Search): Promise<LostData> {
  const distinct = new Set<string>();
  const examples: LostObject[] = [];
  let [blocks, objects] = [0, 0];
  for await (const found of findLostObjects(storage, job)) {
    objects += 1;
    if (examples.length < maxExamples) examples.push(found.object);
    for (const block of found.blocks) {
      if (!distinct.has(block)) blocks += 1;
      if (distinct.size < maxDistinctBlocks) distinct.add(block);
    }
  }
  return { blocks, objects, examples };
}

/** How long `status` waits for a search. This is long enough for a small store. */
const waitMs = 2_000;
/**
 * A search that is repeated only because of new commits must wait, so that such searches take at most a tenth of the
 * time.
 */
const restFactor = 10;
const minShownAgeMs = 60_000;

/** The reasons why data may be lost. */
type Cause = {
  /** Names the volumes that are unavailable, and whether the catalog is an old copy. */
  readonly state: string;
  readonly unreadable: ReadonlySet<string>;
};

type Result = {
  readonly lost: LostData;
  /** The cause when the search began. */
  readonly cause: Cause;
  readonly revision: Revision;
  readonly beganMs: number;
  readonly validUntilMs: number;
};

/** Caches the result of the last search. If the result is outdated when it is requested, a new search starts. */
export class LossSearch {
  readonly #storage: Storage;
  readonly #jobs: Jobs;
  #last: Result | undefined;

  constructor(storage: Storage, jobs: Jobs) {
    this.#storage = storage;
    this.#jobs = jobs;
  }

  /** Returns the lost data, or undefined if the search has not finished yet. */
  async current(options: RiskOptions = {}): Promise<LostData | undefined> {
    const { kv, clock } = this.#storage.repair;
    if ((await bucketsAtRisk(this.#storage, options)).length === 0) return nothingLost;
    const last = this.#applicable();
    const { revision } = await kv.status(options);
    const isFresh = last !== undefined && (last.revision === revision || clock.monotonicMs() < last.validUntilMs);
    if (!isFresh) {
      const id = this.#jobs.start({ kind: 'loss-search', unit: 'records' }, (job) => this.#search(job));
      using limit = deadline(clock, waitMs, 'the search for lost objects', options);
      // After a timeout, the search continues in the background. After a failure, the next caller repeats it.
      await this.#jobs.finished(id, limit).catch(throwIfBug);
    }
    const result = this.#applicable();
    if (result === undefined) return undefined;
    const ageMs = Math.round(clock.monotonicMs() - result.beganMs);
    return result.revision === revision || ageMs < minShownAgeMs ? result.lost : { ...result.lost, ageMs };
  }

  /**
   * The last result, unless its cause has changed. If nothing was lost, fewer unreadable blocks cannot change that.
   * This is common, because the remains of aborted uploads are unreadable until they are collected.
   */
  #applicable(): Result | undefined {
    const last = this.#last;
    const { state, unreadable } = this.#cause();
    if (last?.cause.state !== state || !unreadable.isSubsetOf(last.cause.unreadable)) return undefined;
    return last.lost.objects === 0 || unreadable.size === last.cause.unreadable.size ? last : undefined;
  }

  #cause(): Cause {
    const { own, elsewhere } = this.#storage.unreadable;
    return { state: this.#state(), unreadable: own.union(elsewhere) };
  }

  #state(): string {
    return `${volumesAway(this.#storage).join()} ${this.#storage.history?.isOld}`;
  }

  /** The result is dropped if a volume came or went meanwhile, even if all is as before in the end. */
  async #search(job: JobControl): Promise<void> {
    const { kv, clock } = this.#storage.repair;
    const { revision } = await kv.status(job);
    const [cause, beganMs] = [this.#cause(), clock.monotonicMs()];
    let isSteady = true;
    const advance = (records: number) => {
      isSteady &&= this.#state() === cause.state;
      job.advance(records);
    };
    const lost = await countLost(this.#storage, { signal: job.signal, advance });
    const validUntilMs = beganMs + restFactor * (clock.monotonicMs() - beganMs);
    if (isSteady && this.#state() === cause.state) this.#last = { lost, cause, revision, beganMs, validUntilMs };
  }
}
