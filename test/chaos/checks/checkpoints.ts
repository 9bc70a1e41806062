/**
 * Checks in every site what a rule leaves of the checkpoints:
 *
 * - A file that nobody has committed stays.
 * - A committed checkpoint goes only if enough higher ones are intact, and never if its step is a multiple.
 *
 * A file that is missing is recorded like any other read, so that judge.ts applies the usual excuses and no others.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import type { LatestCheckpoint } from '../../../src/contracts/checkpoints/contract.ts';
import type { Session } from '../clients/session.ts';
import { checkpointRule } from '../deployment/tenants.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import type { SavedCheckpoint, StoredObject } from './history.ts';
import { insist, sessionAt } from './reader.ts';

type FileTest = (file: StoredObject) => boolean;

/**
 * Returns the files that must be listed but are not, each with the reason. `mustKnow` says whether the site must have
 * received a file.
 */
export function missingFiles(
  checkpoints: readonly SavedCheckpoint[],
  isListed: FileTest,
  mustKnow: FileTest,
): Map<StoredObject, string> {
  const { keep, every } = checkpointRule;
  const missing = new Map<StoredObject, string>();
  const intact = checkpoints.filter((each) => mayBeIntact(each, isListed));
  for (const { step, shards, commit } of checkpoints) {
    const mayGo = step % every !== 0 && intact.filter((other) => other.step > step).length >= keep;
    if (commit !== undefined && mayGo) continue;
    for (const file of commit === undefined ? shards : [...shards, commit])
      if (mustKnow(file) && !isListed(file))
        missing.set(file, commit === undefined ? 'nobody has committed it' : 'the rule must keep it');
  }
  return missing;
}

/** A commit that got no answer may have been written, under an unknown key. */
function mayBeIntact({ shards, commit }: SavedCheckpoint, isListed: FileTest): boolean {
  return commit !== undefined && shards.every(isListed) && (commit.write.returnedMs === Infinity || isListed(commit));
}

/** Inspects every site once a second. Resolves after `signal` has aborted and all requests have ended. */
export async function watchCheckpoints(world: World, random: Random, signal: AbortSignal): Promise<void> {
  const { plan, sites } = world.deployment;
  const bucket = plan.checkpointBucket;
  if (bucket === undefined) return;
  const watches = sites.map(async ({ name, nodes }) => {
    while (!signal.aborted) {
      const listing = await inspect(sessionAt(world, pick(random, nodes), bucket), ({ site }) => site === name);
      if (random.integer(3) === 0) await checkLatest(sessionAt(world, pick(random, nodes), bucket));
      world.timeline.count('check: checkpoints during the run', listing !== undefined);
      await sleep(1_000, undefined, { signal }).catch(() => undefined);
    }
  });
  await Promise.all(watches);
}

/** At the end, a site must know all acknowledged checkpoints, and the newest one must load. */
export async function auditCheckpoints(session: Session, patienceMs: number): Promise<void> {
  const { deployment, history, timeline } = session.world;
  if (session.bucket.name !== deployment.plan.checkpointBucket) return;
  const fail = (what: string) =>
    timeline.report('data', `${session.endpoint.host.name} is healthy, but cannot ${what}: ${session.lastFailure}`);
  const isListed = await insist(patienceMs, () => inspect(session, () => true));
  if (isListed === undefined) return fail('list the checkpoints');
  const newest = history.checkpoints.findLast((each) => mayBeIntact(each, isListed));
  for (const shard of newest?.shards ?? [])
    if (!(await insist(patienceMs, () => session.exists(shard)))) return fail(`read ${shard.key}`);
  // Object lock and short runs keep checkpoints, so the report only shows how many were deleted.
  for (const { commit } of history.checkpoints)
    if (commit !== undefined && commit.write.returnedMs < Infinity)
      timeline.count('check: checkpoint deleted by its rule', !isListed(commit));
}

/** `checkpoint latest` must name a step that was committed, and must skip none that this site has acknowledged. */
async function checkLatest(session: Session): Promise<void> {
  const { world, bucket, endpoint } = session;
  const { history, timeline } = world;
  const asOfMs = now();
  const { status, body } = await session.s3('GET', `?copyset-checkpoints&view=latest&prefix=${checkpointRule.run}`);
  if (status !== 200 || history.isIndependent(bucket.name, endpoint.site)) return;
  const latest = JSON.parse(body.toString()) as LatestCheckpoint;
  timeline.count('check: the latest checkpoint', latest.outcome === 'found');
  if (latest.outcome === 'ask-home') return;
  const step = latest.outcome === 'found' ? latest.checkpoint.step : 0;
  if (step > 0 && !history.checkpoints.some((each) => each.step === step && each.commit !== undefined))
    timeline.report(
      'data',
      `${endpoint.host.name} calls step ${step} the latest checkpoint, which nobody has committed.`,
    );
  const where = `at ${endpoint.host.name}, whose latest checkpoint was step ${step}`;
  for (const { commit } of history.checkpoints.filter((each) => each.step > step))
    if (commit !== undefined && (bucket.readsLatest || commit.site === endpoint.site))
      session.record({ object: commit, isPresent: false, asOfMs, where });
}

/** Records the missing files. Returns the listing, or undefined if the site gives none. */
async function inspect(session: Session, mustKnow: FileTest): Promise<FileTest | undefined> {
  const asOfMs = now();
  const missingIn = (isListed: FileTest) =>
    missingFiles(
      session.world.history.checkpoints,
      isListed,
      (file) => file.write.returnedMs < asOfMs && mustKnow(file),
    );
  const first = await listRun(session);
  const suspects = first && missingIn(first);
  if (suspects === undefined || suspects.size === 0) return first;
  // A listing is no snapshot: it may pass the commits just before a new one makes an old checkpoint due.
  const second = await listRun(session);
  if (second === undefined) return undefined;
  for (const [object, reason] of missingIn(second)) {
    const where = `at ${session.endpoint.host.name}, although ${reason}`;
    if (suspects.has(object)) session.record({ object, isPresent: false, asOfMs, where });
  }
  return second;
}

async function listRun(session: Session): Promise<FileTest | undefined> {
  const { status, body } = await session.s3('GET', `?list-type=2&prefix=${encodeURIComponent(checkpointRule.run)}`);
  if (session.world.history.isIndependent(session.bucket.name, session.endpoint.site)) return undefined;
  if (status !== 200 || !body.includes('<IsTruncated>false')) return undefined;
  return ({ key }) => body.includes(`<Key>${key}</Key>`);
}
