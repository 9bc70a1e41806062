/**
 * Applies the checkpoint rules of all buckets. A *pass* prunes each run of one bucket, and then stores a summary for
 * `status`. It advances in slices of time, so that a bucket with many runs does not delay the others. Only the
 * coordinator of the bucket's home makes passes, and the other sites receive its deletes.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { Steps } from '../../base/async/steps.ts';
import { equalBytes } from '../../base/bytes.ts';
import { toCopysetError } from '../../base/errors.ts';
import { type RoundOptions, runTeamTasks, type TeamTask } from '../../base/jobs/team-tasks.ts';
import { defaultGraceMs } from '../../contracts/checkpoints/contract.ts';
import { matchesRun } from '../../contracts/checkpoints/pattern.ts';
import { patternOf } from '../../contracts/checkpoints/rules.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { type BucketRecord, bucketCodec, bucketKey, teamOfRules } from '../../store/catalog/records/bucket.ts';
import { isReplica } from '../../store/catalog/replicated.ts';
import { RecentConfirmation, readRecord, type Stored, scanRecords } from '../../store/catalog/stored.ts';
import { type LifecycleOptions, mayApplyRules } from '../../store/maintenance/lifecycle.ts';
import { findRuns } from './find-runs.ts';
import { emptySummary, withFindings, withRun } from './findings.ts';
import { digestOf, type Sightings } from './grace.ts';
import type { Verdict } from './judge.ts';
import { type Pruning, pruneRun } from './prune-run.ts';
import { allCheckpointPasses, type CheckpointPass, checkpointPassCodec, checkpointPassKey } from './records.ts';

export const roundPauseMs = { withRules: 500, withoutRules: 3_000 };
const defaultSliceMs = 20_000;
const passesPerGrace = 10;
const pausePerPassTime = 9;
/** A team's passes remember this many checkpoints. The grace period of further runs begins when others are done. */
const maxSightings = 100_000;

/** Whether the bucket has checkpoint rules, and this site decides the order of all its writes. */
export function isPrunedHere(bucket: BucketRecord): boolean {
  return bucket.checkpointRules !== undefined && !isReplica(bucket) && bucket.sites?.writers === undefined;
}

type Pass = {
  /** A change of this record, such as a new rule or a new home, begins a new pass and a new grace period. */
  readonly bucket: Stored<BucketRecord>;
  /** The monotonic time at which the pass may begin. */
  readonly beginsMs: number;
  /** What the previous pass and this one have seen, by the digest of the run's folder. No run is in both. */
  readonly earlier: Map<string, Sightings>;
  readonly seen: Map<string, Sightings>;
  /** The number of checkpoints in both maps. */
  sightingCount: number;
  /** The last run that the pass has handled. */
  after?: string;
  workedMs: number;
  summary: CheckpointPass;
};

function newPass(bucket: Stored<BucketRecord>, beginsMs: number, earlier: Pass['earlier'] = new Map()): Pass {
  const summary = emptySummary(bucket.record.id);
  const sightingCount = earlier.values().reduce((sum, { size }) => sum + size, 0);
  return { bucket, beginsMs, earlier, seen: new Map(), sightingCount, workedMs: 0, summary };
}

function teamOf({ bucket }: Pass): string {
  return teamOfRules(bucket.record, 'checkpointRules');
}

/** How many more checkpoints the passes of a team may remember. */
type Budget = { sightings: number };

type PassOptions = LifecycleOptions & Pick<Pruning, 'context' | 'requireReadable'>;

export class CheckpointPasses {
  readonly #options: PassOptions;
  readonly #startedMs: number;
  readonly #confirmation: RecentConfirmation;
  readonly #countDeleted: (count: number) => void;
  /** The stored form of the buckets in the view, which commits expect. */
  readonly #stored = new WeakMap<BucketRecord, Stored<BucketRecord>>();
  readonly #passes = new Map<BucketId, Pass>();
  /** The buckets that had rules when the summaries of all others were last deleted. */
  #cleanedFor: ReadonlySet<BucketId> | undefined;

  constructor(options: PassOptions) {
    this.#options = options;
    this.#confirmation = new RecentConfirmation(options.context);
    this.#startedMs = options.context.clock.monotonicMs();
    const help = 'Checkpoints that checkpoint rules have deleted.';
    const counter = options.metrics?.counter('copyset_checkpoints_deleted_total', help).with({});
    this.#countDeleted = (count) => counter?.add(count);
    this.#countDeleted(0);
  }

  get hasBuckets(): boolean {
    return this.#passes.size > 0;
  }

  /** Makes all grace periods begin again. */
  forget(): void {
    this.#passes.clear();
    this.#cleanedFor = undefined;
  }

  /** Works on each bucket whose pass is due, for one slice. A run that fails becomes a finding of its pass. */
  round(options: RoundOptions = {}): Promise<void> {
    const { clock } = this.#options.context;
    const findTasks = () => this.#findTasks({ signal: options.signal });
    return runTeamTasks({ clock, findTasks, pauseMs: roundPauseMs.withRules }, options);
  }

  async #findTasks(call: CallOptions): Promise<TeamTask[]> {
    await this.#followBuckets(call);
    const nowMs = this.#options.context.clock.monotonicMs();
    return [...Map.groupBy(this.#passes.values(), teamOf)].flatMap(([team, passes]) => {
      const budget = { sightings: passes.reduce((left, pass) => left - pass.sightingCount, maxSightings) };
      const work = async (pass: Pass) => {
        if (this.#isCurrent(pass) && (await this.#advance(pass, budget, call))) await this.#end(pass, call);
      };
      return passes.filter(({ beginsMs }) => nowMs >= beginsMs).map((pass) => ({ team, run: () => work(pass) }));
    });
  }

  /** A change of the bucket replaces its pass, even while that one waits or runs. */
  #isCurrent(pass: Pass): boolean {
    return this.#passes.get(pass.bucket.record.id) === pass;
  }

  /** Gives each bucket with rules a pass, and removes the passes and summaries of the others. */
  async #followBuckets(options: CallOptions): Promise<void> {
    const { kv, clock, buckets } = this.#options.context;
    const steps = new Steps(clock);
    const obsolete = new Set(this.#passes.keys());
    const ruled = new Set<BucketId>();
    for (const listed of await buckets.where(isPrunedHere, options)) {
      if (steps.isPauseDue()) await steps.pause(options);
      const bucket = this.#stored.get(listed) ?? (await readRecord(kv, bucketCodec, bucketKey(listed.name), options));
      if (bucket === undefined || !isPrunedHere(bucket.record)) continue;
      if (!this.#stored.has(listed) && equalBytes(bucket.value, bucketCodec.encode(listed)))
        this.#stored.set(listed, bucket);
      ruled.add(bucket.record.id);
      if (!mayApplyRules(bucket.record, clock.monotonicMs() - this.#startedMs)) continue;
      obsolete.delete(bucket.record.id);
      const known = this.#passes.get(bucket.record.id)?.bucket;
      const isValid = known === bucket || (known !== undefined && equalBytes(known.value, bucket.value));
      if (!isValid) this.#passes.set(bucket.record.id, newPass(bucket, clock.monotonicMs()));
    }
    for (const id of obsolete) this.#passes.delete(id);
    if (this.#cleanedFor?.symmetricDifference(ruled).size === 0) return;
    for await (const { key, record } of scanRecords(kv, checkpointPassCodec, allCheckpointPasses, options))
      if (!ruled.has(record.bucketId)) await kv.commit({ delete: [key] }, options);
    this.#cleanedFor = ruled;
  }

  /** Resolves with whether the pass has reached the end of the bucket. */
  async #advance(pass: Pass, budget: Budget, { signal }: CallOptions): Promise<boolean> {
    const { context, requireReadable, sliceMs = defaultSliceMs } = this.#options;
    const { kv, clock, stamps, random } = context;
    const { bucket } = pass;
    const patterns = (bucket.record.checkpointRules ?? []).map(patternOf);
    const onDeleted = (verdict: Verdict) => this.#reportDeleted(bucket.record, verdict);
    const confirm = () => this.#confirm(pass, { signal });
    const beganMs = clock.monotonicMs();
    try {
      for await (const folder of findRuns(kv, bucket.record, { patterns, after: pass.after, clock, signal })) {
        const pruning = { context, stamps, random, bucket, requireReadable, onDeleted, confirm, signal };
        if (patterns.some((each) => matchesRun(each, folder))) await visitRun(pruning, pass, budget, folder);
        pass.after = folder;
        if (clock.monotonicMs() - beganMs >= sliceMs || !this.#isCurrent(pass)) return false;
      }
      return this.#isCurrent(pass);
    } finally {
      pass.workedMs += clock.monotonicMs() - beganMs;
    }
  }

  /** Confirmations limit their own cost. If they lengthened the pause, each would expire before the next pass. */
  async #confirm(pass: Pass, call: CallOptions): Promise<void> {
    const { clock } = this.#options.context;
    const beganMs = clock.monotonicMs();
    try {
      await this.#confirmation.ensure(call);
    } finally {
      pass.workedMs -= clock.monotonicMs() - beganMs;
    }
  }

  #reportDeleted({ name }: BucketRecord, { checkpoint: { path, bytes }, witnesses }: Verdict): void {
    this.#countDeleted(1);
    const fields = { bucket: name, path, bytes, supersededBy: witnesses[0]?.path };
    this.#options.log.info('A checkpoint was deleted by its rule.', fields);
  }

  /** Schedules the next pass, and stores the summary unless the catalog has an equal one. */
  async #end({ bucket, seen, workedMs, summary }: Pass, options: CallOptions): Promise<void> {
    const { kv, clock } = this.#options.context;
    const { id, checkpointRules = [] } = bucket.record;
    // A grace period of days must not make `status` hours old.
    const graceMs = Math.min(defaultGraceMs, ...checkpointRules.flatMap((rule) => rule.graceMs ?? []));
    const pauseMs = Math.max(graceMs / passesPerGrace, pausePerPassTime * workedMs);
    this.#passes.set(id, newPass(bucket, clock.monotonicMs() + pauseMs, seen));
    const put = { key: checkpointPassKey(id), value: checkpointPassCodec.encode(summary) };
    const stored = await kv.get(put.key, options);
    if (stored === undefined || !equalBytes(stored.value, put.value)) await kv.commit({ put: [put] }, options);
  }
}

async function visitRun(pruning: Pruning, pass: Pass, budget: Budget, folder: string): Promise<void> {
  const key = digestOf(folder);
  const earlier = pass.earlier.get(key);
  const remember = (sightings: Sightings) => {
    const growth = sightings.size - (earlier?.size ?? 0);
    if (growth > budget.sightings) return;
    pass.earlier.delete(key);
    pass.seen.set(key, sightings);
    pass.sightingCount += growth;
    budget.sightings -= growth;
  };
  try {
    const pruned = await pruneRun(pruning, { folder, earlier, remember });
    if (pruned !== undefined) pass.summary = withRun(pass.summary, folder, pruned, pruning.stamps.passedMs());
  } catch (error) {
    if (pruning.signal?.aborted === true) throw error;
    pass.summary = withFindings(pass.summary, [{ kind: 'failed', run: folder, detail: toCopysetError(error).message }]);
  }
}
