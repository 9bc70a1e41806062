/** Observes the background jobs from outside, so that a fault can last until they have met it. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { linksOf } from '../../../src/contracts/admin/replication-status.ts';
import { findText } from '../../support/client.ts';
import { sessionAt } from '../checks/reader.ts';
import { documentOf } from '../clients/session.ts';
import { askSite, type Site } from '../deployment/deployment.ts';
import { followLog } from '../deployment/logs.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf } from '../deployment/plan.ts';
import { documents } from '../deployment/setup.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { isRunning, type Job, untilNoticed } from './fault.ts';

const pollMs = 3_000;

/** Each function returns whether it has seen its job run. A fault may well keep a job from running. */
const observers: Record<Job, (world: World, site: Site) => Promise<boolean>> = {
  backup: (_, site) => untilChanged(site, 70_000, ({ backups }) => [backups?.backup.lastGoodMs, backups?.backup.error]),
  // After a start, a server waits for 15 seconds.
  lifecycle: (world, site) =>
    untilChanged(site, 30_000, ({ lifecycle }) => {
      void renameRules(world, site);
      return lifecycle?.map((each) => each.upToDateAtMs);
    }),
  collection: async (world, site) => (await untilCollected(world, site)) !== undefined,
  repair: (world, site) => untilNoticed(world).then(() => untilStatus(site, 75_000, hasRepaired)),
  replication: (world, site) =>
    untilNoticed(world).then(() => untilStatus(site, 90_000, (status) => hasReplicated(world, site, status))),
  scrub: async (_, site) => {
    const node = (await askSite(site))?.node;
    if (node === undefined) return false;
    const reports = Array.fromAsync(node.admin.scrub({ deep: true }, { signal: AbortSignal.timeout(60_000) }));
    return (await reports.catch(() => [])).at(-1)?.state === 'done';
  },
};

/** Waits for the jobs in each of the sites that has a running node. Returns those that were not seen to run. */
export async function untilJobsHaveRun(
  world: World,
  jobs: readonly Job[],
  sites: readonly Site[] = world.deployment.sites,
): Promise<string[]> {
  const running = sites.filter(({ nodes }) => nodes.some(({ host }) => isRunning(host)));
  const possible = jobs.filter((job) => job !== 'replication' || world.deployment.sites.length > 1);
  const observations = running.flatMap((site) =>
    possible.map(async (job) => {
      const hasRun = await observers[job](world, site);
      world.timeline.count(`job: ${job}`, hasRun);
      return hasRun ? [] : [`${job} in ${site.name}`];
    }),
  );
  return (await Promise.all(observations)).flat();
}

async function untilStatus(site: Site, withinMs: number, isDone: (status: StoreStatus) => boolean): Promise<boolean> {
  for (const endMs = now() + withinMs; now() < endMs; await sleep(pollMs)) {
    const answer = await askSite(site);
    if (answer !== undefined && isDone(answer.status)) return true;
  }
  return false;
}

function untilChanged(site: Site, withinMs: number, traceOf: (status: StoreStatus) => unknown): Promise<boolean> {
  const seen = new Set<string>();
  return untilStatus(site, withinMs, (status) => seen.add(JSON.stringify(traceOf(status))).size > 1);
}

/** Whether no node or volume is still due to be declared lost, and all possible repairs have ended. */
function hasRepaired({ nodes = [], volumes, jobs }: StoreStatus): boolean {
  const absent = nodes.filter(({ state }) => state !== 'up').map(({ name }) => name);
  const gone = volumes.filter(({ state, node = '' }) => state === 'gone' && !absent.includes(node));
  return (
    nodes.every(({ absence }) => absence?.lostInMs === undefined) &&
    gone.every(({ isLost, isAwaited }) => isLost || isAwaited) &&
    jobs.every(({ kind, waitsFor }) => kind !== 'repair' || waitsFor !== undefined)
  );
}

/**
 * Whether each link has delivered changes from the time of the fault or has given up, and no automatic failover is due.
 */
function hasReplicated({ lastFaultMs }: World, { name }: Site, { replication = [] }: StoreStatus): boolean {
  const isFailoverDue = replication.some(
    ({ failsOverAutomatically, standby, issues }) =>
      failsOverAutomatically &&
      standby?.site === name &&
      issues.some(({ code }) => code === 'replication.home_unreachable'),
  );
  const isBehind = linksOf(replication).some(
    ({ state, watermarkMs = 0 }) =>
      state === 'scanning' || (state === 'catching-up' && watermarkMs < lastFaultMs + 12_000),
  );
  return !isFailoverDue && !isBehind;
}

/** The next pass would begin only after an hour, but any change of the rules begins one. */
async function renameRules(world: World, site: Site): Promise<void> {
  const buckets = world.deployment.plan.buckets.filter((each) => each.hasLifecycle && each.sites.includes(site.name));
  const request = documentOf(documents.lifecycle.replace('<ID>', `<ID>${Math.round(now())}-`));
  for (const { name } of buckets)
    for (const node of site.nodes)
      if ((await sessionAt(world, node, name).s3('PUT', '?lifecycle=', request)).status === 200) break;
}

/** Aborts an upload that no check knows of. A deleted object would keep its blocks in a bucket with versions. */
async function makeGarbage(world: World, node: Node): Promise<void> {
  const session = sessionAt(world, node, localBucketOf(node.site));
  const upload = findText((await session.s3('POST', 'garbage?uploads=')).body.toString(), 'UploadId');
  if (upload === undefined) return;
  await session.s3('PUT', `garbage?partNumber=1&uploadId=${upload}`, { body: Buffer.alloc(40_000, String(now())) });
  await session.s3('DELETE', `garbage?uploadId=${upload}`);
}

/** Waits until a pass has deleted blocks. Returns how long that pass took, or undefined if there was none. */
export async function untilCollected(world: World, { nodes }: Site): Promise<number | undefined> {
  const logs = nodes.map(followLog);
  for (const node of nodes.filter(({ host }) => isRunning(host))) void makeGarbage(world, node);
  // In a group, a change keeps its blocks until the writer of the logs has stored its cursor, which can take a minute.
  const withinMs = world.deployment.sites.length > 1 ? 95_000 : 35_000;
  for (const endMs = now() + withinMs; now() < endMs; await sleep(25)) {
    const tookMs = /Garbage was collected.*"tookMs":(\d+)/.exec(logs.map((read) => read()).join())?.[1];
    if (tookMs !== undefined) return Number(tookMs);
  }
  return undefined;
}
