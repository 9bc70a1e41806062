/**
 * Applies the checkpoint rules of all buckets. A *pass* prunes each run of one bucket, and then stores a summary for
 * `status`. It advances in slices of time, so that a bucket with many runs does not delay the others. Only the
 * coordinator of the bucket's home makes passes, and the other sites receive its deletes.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import { defaultGraceMs } from '../../base/checkpoints/contract.ts';
import { toCopysetError } from '../../base/errors.ts';
import type { BucketId } from '../../base/ids.ts';
import { RecentConfirmation } from '../../store/catalog/confirm-reads.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { isReplica } from '../../store/catalog/replicated.ts';
import { readRecord, type Stored, scanRecords } from '../../store/catalog/stored.ts';
import { type LifecycleOptions, mayApplyRules } from '../../store/maintenance/lifecycle.ts';
import { findRuns } from './find-runs.ts';
import { emptySummary, withFindings, withRun } from './findings.ts';
import type { Sightings } from './grace.ts';
import type { Verdict } from './judge.ts';
import { type Pruning, pruneRun } from './prune-run.ts';
import { allCheckpointPasses, type CheckpointPass, checkpointPassCodec, checkpointPassKey } from './records.ts';

const defaultSliceMs = 20_000;
const passesPerGrace = 10;
const pausePerPassTime = 9;
/** A pass remembers about this many checkpoints. The grace period of further runs begins when earlier ones are done. */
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
  /** What the previous pass and this one have seen, by the folder of the run. */
  readonly earlier: ReadonlyMap<string, Sightings>;
  readonly seen: Map<string, Sightings>;
  seenCount: number;
  /** The last run that the pass has handled. */
  after?: string;
  workedMs: number;
  summary: CheckpointPass;
};

function newPass(bucket: Stored<BucketRecord>, beginsMs: number, earlier: Pass['earlier'] = new Map()): Pass {
  const summary = emptySummary(bucket.record.id);
  return { bucket, beginsMs, earlier, seen: new Map(), seenCount: 0, workedMs: 0, summary };
}

type PassOptions = LifecycleOptions & Pick<Pruning, 'requireReadable'>;

export class CheckpointPasses {
  readonly #options: PassOptions;
  readonly #startedMs: number;
  readonly #confirmation: RecentConfirmation;
  readonly #countDeleted: (count: number) => void;
  /** The stored form of the buckets in the view, which commits expect. */
  readonly #stored = new WeakMap<BucketRecord, Stored<BucketRecord>>();
  #passes = new Map<BucketId, Pass>();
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
  async round(options: CallOptions = {}): Promise<void> {
    const { kv, clock, buckets } = this.#options.context;
    const passes = new Map<BucketId, Pass>();
    const ruled = new Set<BucketId>();
    for (const listed of await buckets.where(isPrunedHere, options)) {
      const bucket = this.#stored.get(listed) ?? (await readRecord(kv, bucketCodec, bucketKey(listed.name), options));
      if (bucket === undefined || !isPrunedHere(bucket.record)) continue;
      if (equalBytes(bucket.value, bucketCodec.encode(listed))) this.#stored.set(listed, bucket);
      ruled.add(bucket.record.id);
      if (!mayApplyRules(bucket.record, clock.monotonicMs() - this.#startedMs)) continue;
      const known = this.#passes.get(bucket.record.id);
      const isValid = known !== undefined && equalBytes(known.bucket.value, bucket.value);
      passes.set(bucket.record.id, isValid ? known : newPass(bucket, clock.monotonicMs()));
    }
    this.#passes = passes;
    for (const pass of [...passes.values()])
      if (clock.monotonicMs() >= pass.beginsMs && (await this.#advance(pass, options))) await this.#end(pass, options);
    if (this.#cleanedFor?.symmetricDifference(ruled).size === 0) return;
    for await (const { key, record } of scanRecords(kv, checkpointPassCodec, allCheckpointPasses, options))
      if (!ruled.has(record.bucketId)) await kv.commit({ delete: [key] }, options);
    this.#cleanedFor = ruled;
  }

  /** Resolves with whether the pass has reached the end of the bucket. */
  async #advance(pass: Pass, { signal }: CallOptions): Promise<boolean> {
    const { context, requireReadable, sliceMs = defaultSliceMs } = this.#options;
    const { kv, clock, stamps, random } = context;
    const { bucket } = pass;
    const onDeleted = (verdict: Verdict) => this.#reportDeleted(bucket.record, verdict);
    const confirm = () => this.#confirm(pass, { signal });
    const beganMs = clock.monotonicMs();
    try {
      for await (const folder of findRuns(kv, bucket.record, { after: pass.after, signal })) {
        const pruning = { kv, clock, stamps, random, bucket, requireReadable, onDeleted, confirm, signal };
        await visitRun(pruning, pass, folder);
        pass.after = folder;
        if (clock.monotonicMs() - beganMs >= sliceMs) return false;
      }
      return true;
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

  #reportDeleted({ name }: BucketRecord, { checkpoint: { path, bytes }, successors }: Verdict): void {
    this.#countDeleted(1);
    const fields = { bucket: name, path, bytes, supersededBy: successors[0]?.path };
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

async function visitRun(pruning: Pruning, pass: Pass, folder: string): Promise<void> {
  const remember = (sightings: Sightings) => {
    if (pass.seenCount >= maxSightings) return;
    pass.seen.set(folder, sightings);
    pass.seenCount += sightings.size;
  };
  try {
    const pruned = await pruneRun(pruning, { folder, earlier: pass.earlier.get(folder), remember });
    pass.summary = withRun(pass.summary, folder, pruned);
  } catch (error) {
    if (pruning.signal?.aborted === true) throw error;
    pass.summary = withFindings(pass.summary, [{ kind: 'failed', run: folder, detail: toCopysetError(error).message }]);
  }
}
