/**
 * Checks in every site what a rule leaves of the checkpoints:
 *
 * - A last file has all its shards.
 * - An acknowledged checkpoint goes only if enough higher ones are there, and never if its step is a multiple.
 *
 * A file that is missing is recorded like any other read, so that judge.ts applies the usual excuses and no others.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { LatestCheckpoint } from '../../../src/base/checkpoints/contract.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Session } from '../clients/session.ts';
import { checkpointRule } from '../deployment/tenants.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { wasClockWrong } from './clocks.ts';
import type { SavedCheckpoint, StoredObject } from './history.ts';
import { insist, sessionAt } from './reader.ts';

type FileTest = (file: StoredObject) => boolean;

/**
 * Returns the files that must be listed but are not, each with the reason. `mustKnow` says whether the site must have
 * received a last file.
 */
export function missingFiles(
  checkpoints: readonly SavedCheckpoint[],
  isListed: FileTest,
  mustKnow: FileTest,
): Map<StoredObject, string> {
  const { keep, every } = checkpointRule;
  const missing = new Map<StoredObject, string>();
  const present = checkpoints.filter(({ lastFile }) => isListed(lastFile));
  for (const shard of present.flatMap(({ shards }) => shards))
    if (!isListed(shard)) missing.set(shard, 'its last file is there');
  for (const { step, lastFile } of checkpoints) {
    const mustStay = step % every === 0 || present.filter((other) => other.step > step).length < keep;
    if (mustStay && mustKnow(lastFile) && !isListed(lastFile)) missing.set(lastFile, 'the rule must keep it');
  }
  return missing;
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
  const newest = history.checkpoints.findLast(({ lastFile }) => isListed(lastFile));
  for (const shard of newest?.shards.filter(isListed) ?? [])
    if (!(await insist(patienceMs, () => session.exists(shard)))) return fail(`read ${shard.key}`);
  // Object lock, conflicts and short runs all keep checkpoints, so the report only shows how many were deleted.
  for (const { lastFile } of history.checkpoints.filter((each) => each.lastFile.write.returnedMs < Infinity))
    timeline.count('check: checkpoint deleted by its rule', !isListed(lastFile));
}

/** `checkpoint latest` must name a step whose save has ended, and must skip none that this site has. */
async function checkLatest(session: Session): Promise<void> {
  const { world, bucket, endpoint } = session;
  const { history, timeline, deployment } = world;
  const asOfMs = now();
  const { status, body } = await session.s3('GET', `?copyset-checkpoints&view=latest&prefix=${checkpointRule.run}`);
  if (status !== 200 || history.isIndependent(bucket.name, endpoint.site)) return;
  const latest = JSON.parse(body.toString()) as LatestCheckpoint;
  timeline.count('check: the latest checkpoint', latest.outcome === 'found');
  if (latest.outcome !== 'found' && latest.outcome !== 'none') return;
  const step = latest.outcome === 'found' ? latest.checkpoint.step : 0;
  if (step > 0 && !history.checkpoints.some((each) => each.step === step))
    timeline.report('data', `${endpoint.host.name} calls step ${step} the latest checkpoint, which has no last file.`);
  // If a clock goes back during a save, the checkpoint looks changed, and `latest` warns of that.
  const hasWarned = (sinceMs: number) => latest.warnings.length > 0 && wasClockWrong(deployment.hosts, sinceMs);
  const where = `at ${endpoint.host.name}, whose latest checkpoint was step ${step}`;
  for (const { lastFile, shards } of history.checkpoints.filter((each) => each.step > step))
    if (mustName(session, lastFile, asOfMs) && !hasWarned(shards[0]?.write.calledMs ?? 0))
      session.record({ object: lastFile, isPresent: false, asOfMs, where });
}

/**
 * `latest` names "the highest complete step in this site" (docs/python.md). So a save that a replica has forwarded
 * counts there only when the link has brought it back. Listings must show it at once, which `inspect` checks.
 */
function mustName({ world: { history }, bucket, endpoint: { site } }: Session, file: StoredObject, asOfMs: number) {
  if (bucket.readsLatest) return true;
  if (file.site !== site) return false;
  const { home = bucket.sites[0], writers = [] } = history.roles.get(`${bucket.name} ${site}`)?.view ?? {};
  if (home === site || writers.includes(site)) return true;
  const last = history.arrivals.findLast(
    (each) => each.bucket === bucket.name && each.site === site && each.atMs < asOfMs,
  );
  return (last?.completeMs ?? 0) > file.write.returnedMs;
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
  // A listing is no snapshot: it may pass a last file just before that checkpoint is deleted.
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
