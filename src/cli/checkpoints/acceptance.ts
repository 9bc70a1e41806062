/**
 * Makes changed checkpoints complete, or puts a run in order, by writing last files again.
 *
 * A rewritten checkpoint is newer than the higher steps, which looks like a rollback. So the complete ones among those
 * are rewritten too, by ascending step. Until the highest is done, they conflict and no rule deletes them. Each plan
 * follows from a listing, so the same command continues after an interruption.
 */
import { present } from '../../base/assert.ts';
import { acceptedBytesName, type CheckpointInfo } from '../../base/checkpoints/contract.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { S3Client, S3Path, S3Rewrite } from '../../clients/s3/client.ts';
import { parseS3Location } from '../s3-location.ts';
import { findCheckpoint, finishedAtMs, listRun } from './find.ts';

export type Acceptance = {
  readonly client: S3Client;
  readonly clock: Clock;
  readonly run: S3Path;
  /** The run as the user is shown it. */
  readonly seen: readonly CheckpointInfo[];
  /** The changed checkpoints for which the user vouches. */
  readonly accepted: ReadonlySet<string>;
  /** The checkpoint that the user has named. Its size is accepted too, and lower steps are left as they are. */
  readonly target: CheckpointInfo | undefined;
  /** Whether the user also vouches for the order of the steps. */
  readonly acceptsOrder: boolean;
};

/** This metadata field holds a last file's date from before its rewrite. It tells our own writes from a rollback. */
const savedAtName = 'copyset-saved-at';
const maxRounds = 20;
const maxAheadMs = 5000;

/** Returns the checkpoints whose last files must be written again, in order. */
export function planRewrites({ accepted, target }: Acceptance, run: readonly CheckpointInfo[]): CheckpointInfo[] {
  const plan: CheckpointInfo[] = [];
  let newestBelowMs = 0;
  for (const each of run.filter(({ step }) => step >= (target?.step ?? 0))) {
    const isEarly = plan.length > 0 || finishedAtMs(each) < newestBelowMs;
    const isNamed = each.url === target?.url;
    const needsWrite = { complete: isEarly, changed: accepted.has(each.url), undersized: isNamed, incomplete: false };
    if (needsWrite[each.state]) plan.push(each);
    newestBelowMs = Math.max(newestBelowMs, each.modifiedAtMs);
  }
  return plan;
}

/** Returns a checkpoint of the plan and a lower step that was saved after it, if the plan would hide such a pair. */
export async function findRollback(acceptance: Acceptance, plan: readonly CheckpointInfo[]) {
  const planned = new Set(plan);
  const earliestMs = Math.min(...plan.map(finishedAtMs));
  let latest: { checkpoint: CheckpointInfo; savedAtMs: number } | undefined;
  for (const each of acceptance.seen.filter((one) => finishedAtMs(one) >= earliestMs)) {
    const savedAtMs = each.lastFile ? savedAtMsOf(each, await prepare(acceptance, each)) : each.modifiedAtMs;
    if (latest === undefined || savedAtMs >= latest.savedAtMs) latest = { checkpoint: each, savedAtMs };
    else if (planned.has(each) && finishedAtMs(latest.checkpoint) > finishedAtMs(each))
      return { lower: latest.checkpoint, higher: each };
  }
  return undefined;
}

/** Rejects if the plan would stop halfway, which leaves the run worse than it is. */
export async function checkPlan(acceptance: Acceptance, plan: readonly CheckpointInfo[]): Promise<void> {
  const newest = acceptance.seen.reduce((left, right) => (right.modifiedAtMs > left.modifiedAtMs ? right : left));
  for (const each of plan) {
    const rewrite = await prepare(acceptance, each);
    await rewrite.check();
    if (newest.modifiedAtMs > rewrite.answeredAtMs + maxAheadMs)
      throw new CopysetError(
        'conflict',
        `${newest.url} is dated ${new Date(newest.modifiedAtMs).toISOString()}, so a clock was ahead. ` +
          'Wait until then, or move that checkpoint out of the run',
      );
  }
}

/** Returns the number of checkpoints that were rewritten. Steps that a job adds meanwhile are put in order, too. */
export async function rewriteInOrder(acceptance: Acceptance): Promise<number> {
  const { client, clock, run, seen } = acceptance;
  const known = new Map(seen.map((each) => [each.url, each]));
  const rewritten = new Set<string>();
  let highestStep = seen.findLast(({ lastFile }) => lastFile !== undefined)?.step ?? 0;
  for (let round = 0; round < maxRounds; round++) {
    const now = await listRun(client, run);
    let addedAtMs = 0;
    for (const each of now.filter(({ lastFile }) => lastFile !== undefined)) {
      if (isSame(each, known.get(each.url))) continue;
      if (each.step <= highestStep || finishedAtMs(each) < addedAtMs) throw changedMeanwhile(each);
      highestStep = each.step;
      addedAtMs = finishedAtMs(each);
      known.set(each.url, each);
    }
    const plan = planRewrites(acceptance, now);
    if (plan.length === 0) return rewritten.size;
    // A checkpoint is still too early if another node's clock is a little ahead.
    if (plan.some(({ url }) => rewritten.has(url))) await clock.sleep(1000);
    // The highest step waits for a new listing, because its new date would hide a rollback that has happened meanwhile.
    for (const each of plan.length > 1 ? plan.slice(0, -1) : plan) {
      // Only a later date lets a checkpoint supersede the previous one.
      await clock.sleep(2);
      const result = await rewriteLastFile(acceptance, each);
      if (result === undefined) break;
      known.set(each.url, result);
      rewritten.add(each.url);
    }
  }
  throw new CopysetError('conflict', 'the run is still not in order; stop the jobs that write to it');
}

/** Returns the checkpoint as it is afterwards, or undefined if it has changed or gone since it was listed. */
async function rewriteLastFile(acceptance: Acceptance, listed: CheckpointInfo): Promise<CheckpointInfo | undefined> {
  const { client, run, acceptsOrder } = acceptance;
  const read = () => findCheckpoint(client, parseS3Location(listed.url));
  try {
    const rewrite = await prepare(acceptance, listed);
    if (!isSame(listed, await read())) return undefined;
    const { [savedAtName]: _, ...own } = { ...rewrite.metadata };
    if (listed.url === acceptance.target?.url) own[acceptedBytesName] = String(listed.bytes);
    await rewrite.write(acceptsOrder ? own : { ...own, [savedAtName]: String(savedAtMsOf(listed, rewrite)) });
  } catch (error) {
    if (isCopysetError(error, 'not_found', 'precondition_failed')) return undefined;
    throw error;
  }
  const result = await read();
  if (result?.lastFile === undefined) return undefined;
  const { newestOtherFile: other, state } = result;
  if (other !== undefined && other.modifiedAtMs > (listed.newestOtherFile?.modifiedAtMs ?? 0)) {
    // The user has not accepted this file. Rewriting it makes the checkpoint `changed` again.
    const late = await client.prepareRewrite({ bucket: run.bucket, key: other.key });
    await late.write(late.metadata);
    throw changedMeanwhile(listed);
  }
  if (state === 'complete' || state === 'undersized') return result;
  const causes = 'a job is uploading into it, or two rules name different last files';
  throw new CopysetError('conflict', `${listed.url} is still ${state}: ${causes}`);
}

function prepare({ client, run }: Acceptance, { lastFile }: CheckpointInfo): Promise<S3Rewrite> {
  return client.prepareRewrite({ bucket: run.bucket, key: present(lastFile, 'a last file').key });
}

function savedAtMsOf(checkpoint: CheckpointInfo, { metadata }: S3Rewrite): number {
  return Number(metadata[savedAtName]) || finishedAtMs(checkpoint);
}

/** Whether a checkpoint is undersized depends on the others, so that is not compared. */
function isSame(one: CheckpointInfo, other: CheckpointInfo | undefined): boolean {
  if (other === undefined || (one.state === 'changed') !== (other.state === 'changed')) return false;
  return one.bytes === other.bytes && one.modifiedAtMs === other.modifiedAtMs;
}

function changedMeanwhile({ url }: CheckpointInfo): CopysetError {
  return new CopysetError('conflict', `${url} was written to meanwhile; wait until that job has finished`);
}
