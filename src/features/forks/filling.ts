/**
 * Fills a fork while clients keep writing to its source. See docs/design/forks.md for the proof.
 *
 * 1. Copy the source's versions in pages. Now and then, replay the changes of the prefix from the change log.
 * 2. After the last page and one more replay, the fork has exactly the versions that the source had at one revision.
 * 3. Drop the old versions and the delete markers. They were needed because a delete can make any of them current.
 * 4. One commit makes the fork readable, and removes its cursor.
 *
 * Every commit expects the fork's record and its cursor. Whoever removes the cursor has therefore stopped the job.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { compareBytes, hex } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { KiB } from '../../base/units.ts';
import type { BucketRights } from '../../contracts/admin/bucket-rights.ts';
import type { ClassId } from '../../contracts/storage/block-address.ts';
import { isMisplaced, ownClassesOf } from '../../store/catalog/bucket-classes.ts';
import { forkCursorName } from '../../store/catalog/forks.ts';
import { type ForkChange, planForkChanges } from '../../store/catalog/plan-versions.ts';
import { cursorCodec, cursorKey } from '../../store/catalog/positions.ts';
import { type BucketRecord, bucketCodec, type Fork } from '../../store/catalog/records/bucket.ts';
import { movePut } from '../../store/catalog/records/move.ts';
import { versionCodec, versionsIn } from '../../store/catalog/records/version.ts';
import { type KeyRange, maxAttempts, type Stored, scanPages, unchanged } from '../../store/catalog/stored.ts';
import type { Change, Commit, Expectation, Put, Revision } from '../../store/kv/kv.ts';
import { type RetriedKv, withRetriedReads } from '../../store/kv/retried-reads.ts';
import { changesAfter, lostChanges } from '../../store/object/collect/follow-log.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { batchesOf } from './batches.ts';
import type { ForkDependencies } from './dependencies.ts';
import { findSource } from './source.ts';

/** The job writes its cursor this often, which also shows that it is alive. */
const renewEveryMs = 5_000;
/** etcd takes longer to begin a read of its log than to copy a page, so a replay after each page would dominate. */
const replayEveryMs = 1_000;
/** With the record that ends a batch and the fork's own record, a commit stays within the catalog's limits. */
const batchLimits = { entries: 90, bytes: 256 * KiB };
const sortedVersion = versionCodec.only('key', 'isDeleteMarker', 'classId', 'isCold', 'tags');

export type FillTask = {
  readonly source: BucketRecord;
  readonly fork: Stored<Fork>;
  /** The fork's cursor is open at this revision. */
  readonly from: Revision;
  /** Undefined if the fork's maker may read everything. */
  readonly rights: BucketRights | undefined;
  readonly catalogShares: ForkDependencies['catalogShares'];
};

/** The placement classes of a fork's objects, and whether any object belongs in another one. */
type Placed = { readonly classes: ReadonlySet<ClassId>; readonly hasMisplaced: boolean };

export class Filling {
  readonly #context: ObjectContext;
  readonly #kv: RetriedKv;
  readonly #task: FillTask;
  readonly #job: JobControl;
  readonly #call: CallOptions;
  readonly #sourceRange: KeyRange;
  readonly #steps: Steps;
  #cursor: Put;
  #cursorRevision: Revision;
  #renewedAtMs: number;
  /** The last change that was replayed. */
  #replayed: Change | undefined;

  constructor(context: ObjectContext, task: FillTask, job: JobControl) {
    const { clock } = context;
    this.#context = context;
    this.#kv = withRetriedReads(context.kv, clock);
    this.#task = task;
    this.#job = job;
    this.#call = { signal: job.signal };
    this.#sourceRange = versionsIn(task.source.id, task.fork.record.fork.prefix);
    this.#steps = new Steps(clock);
    this.#cursorRevision = task.from;
    this.#cursor = this.#cursorAt(task.from);
    this.#renewedAtMs = clock.monotonicMs();
  }

  /** Resolves with the record of the finished fork. After a rejection, the caller must remove the fork. */
  async run(): Promise<BucketRecord> {
    try {
      this.#job.expect(await this.#countVersions());
      const atMs = await this.#copyVersions();
      return await this.#finish(atMs, await this.#keepCurrent());
    } catch (cause) {
      if (!isCopysetError(cause, 'kv.compacted')) throw cause;
      const problem = 'The catalog has dropped changes of the source that the fork still needed; try again';
      throw new CopysetError('conflict', problem, { cause });
    }
  }

  async #countVersions(): Promise<number> {
    let count = 0;
    for await (const page of scanPages(this.#kv, this.#sourceRange, this.#call)) {
      count += page.length;
      await this.#renewIfDue();
    }
    return count;
  }

  /** Steps 1 and 2. Resolves with the fork's moment. */
  async #copyVersions(): Promise<number> {
    const { clock, stamps } = this.#context;
    let replayedAtMs = clock.monotonicMs();
    // No replay may run between the read of a page and its commit, which could then bring back a deleted version.
    for await (const page of scanPages(this.#kv, this.#sourceRange, this.#call)) {
      // A full catalog refuses the writes to all buckets, so a fork gives up before that.
      if (this.#task.catalogShares?.isScarce === true) throw nearlyFull();
      await this.#apply(page);
      this.#job.advance(page.length);
      if (clock.monotonicMs() - replayedAtMs < replayEveryMs) continue;
      await this.#replay();
      replayedAtMs = clock.monotonicMs();
    }
    const atMs = stamps.nowMs();
    await this.#replay();
    this.#job.expect(0);
    const { name, id } = this.#task.source;
    await findSource(this.#kv, name, { ...this.#call, bucketIds: new Map([[name, id]]) });
    return atMs;
  }

  /** Applies at least all changes that were committed before the call. */
  async #replay(): Promise<void> {
    const { revision: end } = await this.#kv.status(this.#call);
    const { from, to } = this.#sourceRange;
    const isInPrefix = (key: Uint8Array) => compareBytes(key, from) >= 0 && compareBytes(key, to) < 0;
    while ((this.#replayed?.revision ?? 0) < end) {
      const changes = await (this.#replayed === undefined
        ? this.#kv.changes(this.#task.from, 1, this.#call)
        : changesAfter(this.#kv, this.#replayed, end, this.#call));
      if (changes.length === 0) return;
      const latest = new Map<string, ForkChange>();
      for (const { puts, deletes } of changes) {
        for (const key of deletes) if (isInPrefix(key)) latest.set(hex(key), { key });
        for (const put of puts) if (isInPrefix(put.key)) latest.set(hex(put.key), put);
      }
      await this.#apply([...latest.values()]);
      this.#replayed = changes.at(-1);
      await this.#renewIfDue();
    }
  }

  /** Step 3. */
  async #keepCurrent(): Promise<Placed> {
    const { source, fork, rights } = this.#task;
    const classes = new Set<ClassId>();
    let hasMisplaced = false;
    let lastKey: string | undefined;
    for await (const page of scanPages(this.#kv, versionsIn(fork.record.id), this.#call)) {
      const dropped: ForkChange[] = [];
      for (const { key, value } of page) {
        if (this.#steps.isPauseDue()) await this.#steps.pause(this.#call);
        const version = sortedVersion.decode(value);
        // The versions of a key are sorted newest first.
        const isCurrent = version.key !== lastKey && !version.isDeleteMarker;
        lastKey = version.key;
        const lacking = isCurrent ? rights?.lacksToCopy(version) : undefined;
        if (lacking !== undefined) throw unreadable(lacking, source.name, version.key);
        hasMisplaced ||= isCurrent && isMisplaced(fork.record, version);
        if (isCurrent) classes.add(version.classId);
        else dropped.push({ key });
      }
      await this.#apply(dropped);
      await this.#renewIfDue();
    }
    if (classes.size === 0) throw noObjects(source.name, fork.record.fork.prefix);
    return { classes, hasMisplaced };
  }

  /** Step 4. The fork must itself move the objects that were still waiting for their move in the source. */
  async #finish(atMs: number, { classes, hasMisplaced }: Placed): Promise<BucketRecord> {
    const { source, fork } = this.#task;
    await this.#requireWholeLog();
    const former = [...classes].filter((classId) => !ownClassesOf(fork.record).includes(classId));
    const record: BucketRecord = {
      ...fork.record,
      fork: { ...fork.record.fork, atMs },
      formerClasses: former.length > 0 ? former : undefined,
      pendingQuotaBytes: source.pendingQuotaBytes ?? source.quotaBytes,
    };
    const move = hasMisplaced ? [movePut(record, this.#context.stamps.next().stamp)] : [];
    const put = [{ key: fork.key, value: bucketCodec.encode(record) }, ...move];
    await this.#commit(async () => ({ put, delete: [this.#cursor.key] }));
    return record;
  }

  /** Each key may appear only once. The commits run at the same time, so that they share their syncs. */
  async #apply(changes: readonly ForkChange[]): Promise<void> {
    const fork = this.#task.fork.record;
    const commits: Promise<void>[] = [];
    for (const batch of batchesOf(changes, batchLimits)) {
      if (this.#steps.isPauseDue()) await this.#steps.pause(this.#call);
      const commit = this.#commit(() => planForkChanges(this.#kv, fork, batch, this.#call));
      commit.catch(() => undefined); // The failure is thrown below.
      commits.push(commit);
    }
    await allDone(commits);
  }

  async #renewIfDue(): Promise<void> {
    const { clock } = this.#context;
    if (clock.monotonicMs() - this.#renewedAtMs < renewEveryMs) return;
    this.#renewedAtMs = clock.monotonicMs();
    await this.#requireWholeLog();
    // The next replay reads the last change again, to notice a rollback of the catalog.
    const revision = this.#replayed === undefined ? this.#cursorRevision : this.#replayed.revision - 1;
    const cursor = this.#cursorAt(revision);
    await this.#commit(async () => ({ put: [cursor] }));
    this.#cursor = cursor;
    this.#cursorRevision = revision;
  }

  /** Garbage collection keeps the blocks of a replayed version only while the log has that change. */
  async #requireWholeLog(): Promise<void> {
    await this.#kv.requireSameIncarnation(this.#call);
    if ((await this.#kv.status(this.#call)).trimmedTo > this.#cursorRevision) throw lostChanges();
  }

  #cursorAt(revision: Revision): Put {
    return { key: cursorKey(forkCursorName(this.#task.fork.record.fork)), value: cursorCodec.encode({ revision }) };
  }

  async #commit(plan: () => Promise<Commit>): Promise<void> {
    const { fork } = this.#task;
    const fence: Expectation[] = [unchanged(fork), { kind: 'value', ...this.#cursor }];
    for (let tries = 0; tries < maxAttempts; tries++) {
      const commit = await plan();
      const result = await this.#kv.commit({ ...commit, expect: [...fence, ...(commit.expect ?? [])] }, this.#call);
      if (result.committed) return;
      if (result.failed < fence.length) break;
    }
    throw new CopysetError('conflict', `Bucket ${fork.record.name} was changed or removed while it was being filled`);
  }
}

function nearlyFull(): CopysetError {
  const advice = 'Remove older forks, or move the catalog to PostgreSQL with `copyset catalog migrate`';
  return new CopysetError('precondition_failed', `The fork does not fit, because etcd is nearly full. ${advice}`);
}

function unreadable(permission: string, bucket: string, key: string): CopysetError {
  const problem = `A fork is a copy, so this key must be allowed to read every object. It lacks ${permission} for`;
  return new CopysetError('access.denied', `${problem} s3://${bucket}/${key}`);
}

export function noObjects(bucket: string, prefix: string): CopysetError {
  return new CopysetError(
    'not_found',
    `There is nothing to fork, because no object is under s3://${bucket}/${prefix}`,
    {
      details: { hint: '`copyset ls` shows the folders of the bucket' },
    },
  );
}
