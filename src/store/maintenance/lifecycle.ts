/**
 * Applies the lifecycle rules of all buckets. A *pass* reads the versions and uploads of one bucket, and removes those
 * that are due or makes them cold. It advances in slices of time and records its position in the catalog. So a large
 * bucket does not delay the others, and another coordinator continues where this one stopped.
 *
 * Only the home of a replicated bucket changes versions, and the other sites receive its changes. Uploads are not
 * replicated, so each site aborts its own.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { equalBytes, utf8 } from '../../base/bytes.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { toCopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash/hash.ts';
import type { BackgroundJob, JobRules, JobRunner } from '../../base/jobs/runner.ts';
import { type RoundOptions, runTeamTasks, type TeamTask } from '../../base/jobs/team-tasks.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Metrics } from '../../base/observe/metrics/metrics.ts';
import { dayMs, MiB } from '../../base/units.ts';
import { type Expiry, expireUpload, expireVersion, isPermanent, removalsAtOnce } from '../catalog/lifecycle/expire.ts';
import {
  type DueQuery,
  type DueTransition,
  type DueVersion,
  findDueUploads,
  type ScanStep,
  scanVersions,
} from '../catalog/lifecycle/find-due.ts';
import { isActive } from '../catalog/lifecycle/rules.ts';
import { appliesTransitions, makeCold } from '../catalog/lifecycle/transition.ts';
import { type BucketRecord, bucketCodec, bucketKey, teamOfRules } from '../catalog/records/bucket.ts';
import {
  allLifecyclePasses,
  type Lifecycle,
  type LifecyclePass,
  lifecycleCodec,
  lifecyclePassCodec,
  lifecyclePassKey,
} from '../catalog/records/lifecycle.ts';
import { isReplica, isReplicated } from '../catalog/replicated.ts';
import { collectRecords, RecentConfirmation, readRecord, type Stored } from '../catalog/stored.ts';
import type { ObjectContext } from '../object/context.ts';
import type { Storage } from '../startup/storage.ts';
import type { StoreDate } from './store-date.ts';

export type LifecycleOptions = {
  readonly context: Pick<ObjectContext, 'kv' | 'buckets' | 'clock' | 'stamps' | 'random'>;
  readonly log: Log;
  readonly metrics?: Metrics | undefined;
  /** How long one bucket is worked on before the job moves on to the next one. */
  readonly sliceMs?: number;
};

const roundPauseMs = 3_000;
const defaultSliceMs = 20_000;
/** Objects become due at midnight UTC. The passes in between find changed tags and expired delete markers. */
const minPassPauseMs = 3_600_000;
const pausePerPassTime = 9;
/** A site that has just started may still learn that it is no longer the home of a bucket. */
const settleMs = 15_000;

export type RuleJobOptions = Pick<LifecycleOptions, 'log' | 'metrics'> & {
  readonly storage: Storage;
  readonly runner: JobRunner;
  readonly date: StoreDate;
};

export function startLifecycle({ storage, runner, date, log, metrics }: RuleJobOptions): BackgroundJob {
  const context = { ...storage.context, clock: date.steady };
  const passes = new LifecyclePasses({ context, log, metrics });
  // An old copy of the catalog may have rules that were removed since.
  const rules: JobRules = { on: 'coordinator', withOldCatalog: 'pause', pauseMs: roundPauseMs, stalledAfterMs: dayMs };
  return runner.every('lifecycle', rules, (call, control) => passes.round({ ...call, ...control }));
}

export function hasActiveRules(bucket: BucketRecord): bucket is BucketRecord & { readonly lifecycle: Lifecycle } {
  return bucket.lifecycle?.rules.some(isActive) === true;
}

/** Whether the state of the bucket lets rules delete in it, in a process that has run for `uptimeMs`. */
export function mayApplyRules(bucket: BucketRecord, uptimeMs: number): boolean {
  if (bucket.restore !== undefined || (bucket.sites?.hold ?? bucket.sites?.dropped) !== undefined) return false;
  return !isReplicated(bucket) || uptimeMs >= settleMs;
}

/** A pass starts over when this digest changes. */
const settingsOf = memoize((bucket: BucketRecord & { readonly lifecycle: Lifecycle }) =>
  sha256(
    lifecycleCodec.encode(bucket.lifecycle),
    utf8(`${bucket.versioning} ${isReplica(bucket)} ${appliesTransitions(bucket)}`),
  ),
);

type Progress = { -readonly [Field in keyof LifecyclePass]: LifecyclePass[Field] };
type Slice = Expiry & DueQuery & { readonly pass: Progress };

export class LifecyclePasses {
  readonly #options: LifecycleOptions;
  readonly #startedMs: number;
  readonly #confirmation: RecentConfirmation;
  readonly #count: (kind: DueVersion['kind'] | 'upload') => void;
  /** A round that finds nothing to do notes its inputs here. Later rounds read no passes until they change. */
  #idle: { readonly ruled: readonly BucketRecord[]; readonly minute: number } | undefined;

  constructor(options: LifecycleOptions) {
    this.#options = options;
    this.#confirmation = new RecentConfirmation(options.context);
    this.#startedMs = options.context.clock.monotonicMs();
    const counter = options.metrics?.counter(
      'copyset_lifecycle_expired_total',
      'Versions, delete markers and uploads that lifecycle rules have removed.',
    );
    this.#count = (kind) => counter?.with({ kind }).add(1);
    for (const kind of ['current', 'noncurrent', 'marker', 'upload']) counter?.with({ kind }).add(0);
  }

  /** Works on each bucket whose pass is due, for one slice. A failure is recorded in the bucket's pass. */
  round(options: RoundOptions = {}): Promise<void> {
    const findTasks = () => this.#findTasks({ signal: options.signal });
    return runTeamTasks({ clock: this.#options.context.clock, findTasks, pauseMs: roundPauseMs }, options);
  }

  async #findTasks(options: CallOptions): Promise<TeamTask[]> {
    const { kv, buckets, clock } = this.#options.context;
    const ruled = await buckets.where(hasActiveRules, options);
    const minute = Math.floor(this.#nowMs / 60_000);
    if (this.#idle?.ruled === ruled && this.#idle.minute === minute) return [];
    const tasks: TeamTask[] = [];
    const isSettled = clock.monotonicMs() - this.#startedMs >= settleMs;
    const steps = new Steps(clock);
    const saved = await collectRecords(kv, lifecyclePassCodec, allLifecyclePasses, options);
    const passes = new Map(saved.map((pass) => [pass.bucketId, pass]));
    for (const record of ruled) {
      if (steps.isPauseDue()) await steps.pause(options);
      const last = passes.get(record.id);
      passes.delete(record.id);
      if (!this.#isReady(record) || this.#nextPass(record, last) === undefined) continue;
      tasks.push({ team: teamOfRules(record, 'lifecycle'), run: () => this.#work(record, last, options) });
    }
    for (const id of passes.keys()) await kv.commit({ delete: [lifecyclePassKey(id)] }, options);
    this.#idle = isSettled && tasks.length === 0 ? { ruled, minute } : undefined;
    return tasks;
  }

  /** A system clock that jumps ahead must not expire anything, so the steady clock has to agree. */
  get #nowMs(): number {
    const { clock, stamps } = this.#options.context;
    return Math.min(Math.floor(clock.wallMs()), stamps.passedMs());
  }

  #isReady(bucket: BucketRecord): boolean {
    return mayApplyRules(bucket, this.#options.context.clock.monotonicMs() - this.#startedMs);
  }

  /** Returns the pass to continue or to begin, or undefined if none is due. */
  #nextPass(bucket: BucketRecord & { readonly lifecycle: Lifecycle }, last: LifecyclePass | undefined) {
    const nowMs = this.#nowMs;
    const settings = settingsOf(bucket);
    if (last !== undefined && equalBytes(last.settings, settings)) {
      const { startedAtMs, endedAtMs } = last;
      if (endedAtMs === undefined) return last;
      const pauseMs = Math.max(minPassPauseMs, pausePerPassTime * (endedAtMs - startedAtMs));
      const isSameDay = Math.floor(startedAtMs / dayMs) === Math.floor(nowMs / dayMs);
      if (isSameDay && nowMs < endedAtMs + pauseMs) return undefined;
    }
    const counts = { scannedVersions: 0, expiredVersions: 0, deletedBytes: 0, abortedUploads: 0, protectedVersions: 0 };
    return { bucketId: bucket.id, settings, startedAtMs: nowMs, upToDateAtMs: last?.upToDateAtMs ?? nowMs, ...counts };
  }

  async #work({ id, name }: BucketRecord, last: LifecyclePass | undefined, { signal }: CallOptions): Promise<void> {
    const { context, log } = this.#options;
    const { kv, clock, stamps, random } = context;
    // The buckets before this one may have taken minutes.
    const bucket = await readRecord(kv, bucketCodec, bucketKey(name), { signal });
    if (bucket?.record.id !== id || !hasActiveRules(bucket.record) || !this.#isReady(bucket.record)) return;
    const next = this.#nextPass(bucket.record, last);
    if (next === undefined) return;
    const pass: Progress = { ...next, problem: undefined };
    const { lifecycle } = bucket.record;
    try {
      await this.#advance({
        bucket,
        lifecycle,
        pass,
        after: pass.after,
        nowMs: this.#nowMs,
        clock,
        stamps,
        random,
        signal,
      });
    } catch (error) {
      if (signal?.aborted === true) throw error;
      pass.problem = toCopysetError(error).message;
      if (pass.problem === last?.problem) return;
      log.warn('Lifecycle rules could not be applied. The pass will be tried again.', { bucket: name, error });
    }
    await kv.commit({ put: [{ key: lifecyclePassKey(id), value: lifecyclePassCodec.encode(pass) }] }, { signal });
    const { endedAtMs, startedAtMs, expiredVersions, deletedBytes, abortedUploads, coldVersions = 0 } = pass;
    if (endedAtMs === undefined || expiredVersions + abortedUploads + coldVersions === 0) return;
    const counts = { expiredVersions, deletedBytes, abortedUploads, coldVersions, durationMs: endedAtMs - startedAtMs };
    log.info('Lifecycle rules were applied.', { bucket: name, ...counts });
  }

  async #advance(slice: Slice): Promise<void> {
    const { kv } = this.#options.context;
    const { bucket, pass, signal } = slice;
    const isComplete = isReplica(bucket.record) || (await this.#applyToVersions(slice));
    if (isComplete) {
      for await (const due of findDueUploads(kv, bucket.record, slice)) {
        if ((await expireUpload(kv, due, slice)) !== 'expired') continue;
        pass.abortedUploads += 1;
        this.#count('upload');
      }
    }
    // Every removal fails once the bucket's record has changed, so the slice is then repeated with the new record.
    if (await this.#hasChanged(bucket, { signal })) pass.after = slice.after;
    else if (isComplete) pass.endedAtMs = pass.upToDateAtMs = this.#nowMs;
  }

  async #hasChanged({ key, value }: Stored<BucketRecord>, options: CallOptions): Promise<boolean> {
    const now = await this.#options.context.kv.get(key, options);
    return now === undefined || !equalBytes(now.value, value);
  }

  /** Resolves with whether the scan has reached the end of the bucket. */
  async #applyToVersions(slice: Slice): Promise<boolean> {
    const { context, sliceMs = defaultSliceMs } = this.#options;
    const { kv, clock } = context;
    const { bucket, pass, signal } = slice;
    const endMs = clock.monotonicMs() + sliceMs;
    const scan = { lastKey: undefined as string | undefined, isComplete: false };
    async function* dueInSlice() {
      for await (const step of scanVersions(kv, bucket.record, slice)) {
        const { key, due, transition } = step;
        // A slice ends between two keys, because the versions of a key are judged together.
        if (scan.lastKey !== undefined && key !== scan.lastKey && clock.monotonicMs() >= endMs) return;
        scan.lastKey = key;
        pass.scannedVersions += 1;
        if ((due ?? transition) !== undefined) yield step;
      }
      scan.isComplete = true;
    }
    const expire = async (due: DueVersion) => {
      // A version also seems to be the current or the only one if the record of another is missing.
      if (due.kind !== 'noncurrent') await this.#confirmation.ensure({ signal });
      const outcome = await expireVersion(kv, due, slice);
      if (outcome === 'protected') pass.protectedVersions += 1;
      if (outcome !== 'expired') return;
      pass.expiredVersions += 1;
      if (isPermanent(bucket.record, due)) pass.deletedBytes += due.version.bytes;
      this.#count(due.kind);
    };
    const move = async ({ version }: DueTransition) => {
      if (!(await makeCold(kv, version, slice))) return;
      pass.coldVersions = (pass.coldVersions ?? 0) + 1;
      pass.coldBytes = (pass.coldBytes ?? 0) + version.record.bytes;
    };
    const apply = async ({ due, transition }: ScanStep) => {
      if (due !== undefined) await expire(due);
      if (transition !== undefined && appliesTransitions(bucket.record)) await move(transition);
    };
    const atOnce = removalsAtOnce(bucket.record);
    await eachBounded(dueInSlice(), { atOnce, maxBytes: MiB, bytesOf: () => 1 }, apply, { signal });
    pass.after = scan.lastKey ?? pass.after;
    return scan.isComplete;
  }
}
