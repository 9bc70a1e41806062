/**
 * Copies a bucket to one target, until the target's settings change or the signal aborts. The follower finds the keys
 * that may differ, the copier compares and copies them, and this file stores their progress.
 */

import { LinkedAbort } from '../../base/async/abort.ts';
import { Bandwidth } from '../../base/async/bandwidth.ts';
import type { RoundControl } from '../../base/jobs/runner.ts';
import { cmd } from '../../base/shell.ts';
import { type TargetRecord, targetCodec, targetKey } from '../../store/catalog/records/attachment.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { groupCodec, groupKey, selfOf } from '../../store/catalog/records/group.ts';
import { mayLackVersions } from '../../store/catalog/replicated.ts';
import { readRecord, type Stored } from '../../store/catalog/stored.ts';
import { Backlog } from './backlog.ts';
import { Copier } from './copier.ts';
import type { TargetDependencies } from './dependencies.ts';
import { Follower } from './follower.ts';
import { Ledger } from './ledger.ts';
import { LeftoverSearch } from './leftovers.ts';
import { type TargetProgress, targetProgressCodec, targetProgressKey } from './records.ts';
import { noProgress } from './status.ts';

const stepMs = 200;
/** While nothing changes, the watermark is stored after these times. The shorter one applies just after a change. */
const savePauseMs = { busy: 500, idle: 5_000 };

export async function runTarget(
  deps: TargetDependencies,
  name: string,
  signal: AbortSignal,
  control: RoundControl,
): Promise<void> {
  const { kv, clock } = deps;
  using run = new LinkedAbort(signal);
  const stored = await readRecord(kv, targetCodec, targetKey(name), run);
  if (stored === undefined) return;
  let target = stored.record;
  const { bucket, pause, remedy } = await findSource(deps, target, run);
  if (bucket === undefined) return await storePause(deps, stored, { problem: pause, remedy }, run);
  const ledger = await Ledger.begin(deps, stored, run);
  const before = await readProgress(deps, target, run);
  const backlog = new Backlog();
  using follower = new Follower(deps, target, backlog, before);
  const bandwidth = new Bandwidth(clock, () => target.bytesPerSecond);
  const wasDown = before?.trouble !== undefined && before.trouble !== 'paused';
  const outage = wasDown ? { trouble: before.trouble, problem: before.problem } : undefined;
  const onMissing = () => follower.forgetTarget();
  let latestBucket = bucket;
  const currentBucket = () => latestBucket;
  const leftovers = new LeftoverSearch(target, before, backlog, () => follower.position().scanAfter !== undefined);
  const context = { ...deps, target, currentBucket, ledger, bandwidth, leftovers, onMissing };
  const copier = new Copier(context, backlog, outage);
  const save = progressSaver(deps, name, ledger, before);
  const copying = copier.run(run.signal).catch((error: unknown) => run.abort(error));
  try {
    for (;;) {
      const now = (await readRecord(kv, targetCodec, stored.key, run))?.record;
      const source = await findSource(deps, target, run);
      if (now?.id !== target.id || now.scans !== target.scans || source.bucket === undefined) return;
      target = now;
      latestBucket = source.bucket;
      await follower.step(source.bucket, run);
      copier.wake();
      const position = { ...follower.position(), ...(leftovers.isPending && { handledMs: 0 }) };
      const watermarkMs = Math.min(position.handledMs, ledger.uncopiedSinceMs);
      await save({ ...position, watermarkMs, uncopiedObjects: ledger.uncopied, ...copier.trouble });
      control.noteProgress();
      await clock.sleep(stepMs, run);
    }
  } catch (error) {
    throw run.signal.aborted ? run.signal.reason : error;
  } finally {
    run.abort(undefined);
    await copying;
  }
}

/** Returns the bucket, or the reason why its content must not be copied now. */
async function findSource({ kv, isCatalogOld }: TargetDependencies, target: TargetRecord, run: LinkedAbort) {
  if (isCatalogOld()) return { pause: 'the catalog was restored from an old copy, and the target may have newer data' };
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(target.bucket), run))?.record;
  if (bucket?.id !== target.bucketId)
    return { pause: `its bucket was deleted; run ${cmd`copyset target rm ${target.name}`}`, remedy: 'remove' as const };
  // A removed site talks to no other site, so it would never hear of a move.
  const group = bucket.sites && (await readRecord(kv, groupCodec, groupKey, run))?.record;
  if (group && selfOf(group).isRemoved === true) {
    const advice = `If another site has taken the target over, run ${cmd`copyset target rm ${target.name}`} here`;
    return {
      pause: `this site was removed from its group, and has not left it yet. ${advice}`,
      remedy: 'remove' as const,
    };
  }
  if (mayLackVersions(bucket)) return { pause: "this site's copy of the bucket is being scanned or must rejoin" };
  return { bucket };
}

async function readProgress({ kv }: TargetDependencies, { id }: TargetRecord, run: LinkedAbort) {
  return (await readRecord(kv, targetProgressCodec, targetProgressKey(id), run))?.record;
}

type Pause = Pick<TargetProgress, 'problem' | 'remedy'>;

/** The store may have lost changes that the target has, so a pause ends with a scan. */
async function storePause(deps: TargetDependencies, target: Stored<TargetRecord>, pause: Pause, run: LinkedAbort) {
  const { problem } = pause;
  if ((await readProgress(deps, target.record, run))?.problem === problem) return;
  const ledger = await Ledger.begin(deps, target, run);
  const { name, scans } = target.record;
  await ledger.saveProgress({ ...noProgress, scans, uncopiedObjects: ledger.uncopied, trouble: 'paused', ...pause });
  deps.log.warn('Copying to a target is paused.', { target: name, problem });
}

/** Returns a function that stores the progress if it has changed, or if its watermark is getting old. */
function progressSaver({ clock, log }: TargetDependencies, target: string, ledger: Ledger, stored?: TargetProgress) {
  let [last, savedMs, changedMs] = [stored, Number.NEGATIVE_INFINITY, clock.monotonicMs()];
  const essence = (progress?: TargetProgress) =>
    JSON.stringify({ ...progress, revision: 0, handledMs: progress?.handledMs === 0, watermarkMs: 0 });
  return async (progress: TargetProgress) => {
    const nowMs = clock.monotonicMs();
    const hasChanged = essence(progress) !== essence(last);
    if (hasChanged) changedMs = nowMs;
    const pauseMs = nowMs - changedMs < savePauseMs.idle ? savePauseMs.busy : savePauseMs.idle;
    if (!hasChanged && nowMs - savedMs < pauseMs) return;
    await ledger.saveProgress(progress);
    const { trouble: state, problem } = progress;
    if (state !== last?.trouble && state !== undefined)
      log.warn('A target accepts no copies.', { target, state, problem });
    else if (state !== last?.trouble) log.info('Copying to a target continues.', { target });
    last = progress;
    savedMs = nowMs;
  };
}
