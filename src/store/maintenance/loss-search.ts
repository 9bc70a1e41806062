/**
 * Finds the objects that cannot be read, because one of their blocks has no intact copy or too few fragments.
 *
 * Repair works from the volumes' lists of blocks, so it never sees a block whose volumes are all gone. Only the catalog
 * knows that block. Reading the whole catalog is expensive, so the search runs only while a loss is possible: when at
 * least as many volumes, on as many nodes, are unavailable as some bucket has copies (m+1 with a code), when repair has
 * found a block that it cannot read, or when the catalog is an old copy.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { deadline } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { LostData, LostObject } from '../../clients/admin/object-data.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { type BucketRecord, classOf } from '../catalog/records/bucket.ts';
import { allMoves, moveCodec } from '../catalog/records/move.ts';
import { type Content, versionCodec, versionsIn } from '../catalog/records/version.ts';
import { versionIdOf } from '../catalog/stamps.ts';
import { collectRecords, scanRecords } from '../catalog/stored.ts';
import type { Revision } from '../kv/kv.ts';
import { classesAtRisk, countUnreadable, seemsIntact, volumesAway } from '../replica/readability.ts';
import type { Storage } from '../startup/storage.ts';
import { blocksIn } from './missing-copies.ts';

/** A lost object, and those of its blocks that have no intact copy. */
type LostObjectBlocks = { readonly object: LostObject; readonly blocks: readonly string[] };

export async function* findLostObjects(
  storage: Storage,
  options: CallOptions & Partial<Pick<JobControl, 'advance'>> = {},
): AsyncGenerator<LostObjectBlocks> {
  const { kv } = storage.repair;
  const call = { signal: options.signal };
  for (const bucket of await bucketsAtRisk(storage, call)) {
    const hasVersions = (bucket.versioning ?? 'never') !== 'never';
    for await (const { record } of scanRecords(kv, versionCodec, versionsIn(bucket.id), call)) {
      options.advance?.(1);
      const blocks = await lostBlocksOf(storage, record, call);
      if (blocks.length === 0) continue;
      const version = hasVersions ? { versionId: versionIdOf(record) } : {};
      yield { object: { bucket: bucket.name, key: record.key, ...version, bytes: record.bytes }, blocks };
    }
  }
}

async function lostBlocksOf(storage: Storage, content: Content, options: CallOptions): Promise<string[]> {
  const lost: string[] = [];
  for await (const address of blocksIn(storage, content, options))
    if (!(await seemsIntact(storage, address, options))) lost.push(`${address.classId} ${address.name}`);
  return lost;
}

/**
 * Returns the buckets that may have lost objects. A bucket that is being moved counts regardless of its number of
 * copies, because some of its objects may still have fewer.
 */
async function bucketsAtRisk(storage: Storage, options: CallOptions): Promise<readonly BucketRecord[]> {
  if (storage.history?.isOld === true) return listBuckets(storage.repair.kv, options);
  const away = volumesAway(storage);
  if (away.length === 0 && countUnreadable(storage) === 0) return [];
  const { kv } = storage.repair;
  const moving = new Set((await collectRecords(kv, moveCodec, allMoves, options)).map(({ bucket }) => bucket));
  const atRisk = await classesAtRisk(storage, away, options);
  return (await listBuckets(kv, options)).filter(
    (bucket) => countUnreadable(storage) > 0 || moving.has(bucket.name) || atRisk.has(classOf(bucket)),
  );
}

const nothingLost: LostData = { blocks: 0, objects: 0, examples: [] };
const maxExamples = 5;
/** A block that several objects use is counted once, but only this many blocks are remembered to detect duplicates. */
const maxDistinctBlocks = 200_000;

export async function countLost(storage: Storage, job: JobControl): Promise<LostData> {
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
  async current(options: CallOptions = {}): Promise<LostData | undefined> {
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
    return this.#applicable()?.lost;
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
    const { unreadable, history } = this.#storage;
    const state = `${volumesAway(this.#storage).join()} ${history?.isOld}`;
    return { state, unreadable: unreadable.own.union(unreadable.elsewhere) };
  }

  async #search(job: JobControl): Promise<void> {
    const { kv, clock } = this.#storage.repair;
    const [cause, beganMs, { revision }] = [this.#cause(), clock.monotonicMs(), await kv.status(job)];
    const lost = await countLost(this.#storage, job);
    const validUntilMs = beganMs + restFactor * (clock.monotonicMs() - beganMs);
    this.#last = { lost, cause, revision, validUntilMs };
  }
}
