/** Helpers for the faults that strike a site while it is safe, and expect it to go on serving. */

import { pick, type Random, shuffled } from '../../../src/base/random.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { isWhole } from '../../support/whole.ts';
import { type DiskVolume, volumesOnDisks } from '../checks/census.ts';
import { insist, objectsOf, sessionAt } from '../checks/reader.ts';
import { probe } from '../checks/survival.ts';
import { put } from '../clients/objects.ts';
import type { Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { localBucketOf, type SitePlan } from '../deployment/plan.ts';
import { runLine } from '../operator/run-line.ts';
import type { World } from '../world.ts';
import { isRunning, untilNoticed } from './fault.ts';

export const patienceMs = 60_000;

export type SafeSite = {
  readonly site: Site;
  readonly status: StoreStatus;
  readonly volumes: readonly DiskVolume[];
  /** A random volume. In a single server, it is one that has a journal. */
  readonly volume: DiskVolume;
};

/** Returns a site with disks in which all nodes serve, and which says that it can lose a volume. */
export async function chooseSafeSite(
  world: World,
  random: Random,
  fits: (plan: SitePlan) => boolean = () => true,
): Promise<SafeSite | undefined> {
  if (world.disturbances.keys().some(({ isSlowness }) => isSlowness)) return undefined;
  // In a drill, each step begins after a recovery.
  if (world.plan.drill === undefined) await untilNoticed(world);
  for (const site of shuffled(random, world.deployment.sites).filter(({ plan }) => !plan.hasS3Volumes && fits(plan))) {
    await writeFirstObjects(world, site, random);
    const status = await insist(world.plan.drill === undefined ? 0 : patienceMs, () => statusIfSafe(site));
    if (status === undefined) continue;
    const volumes = volumesOnDisks(site, status);
    const withJournal = volumes.filter(({ id }) => status.catalog.journals.some(({ volume }) => volume === id));
    return { site, status, volumes, volume: pick(random, withJournal.length > 0 ? withJournal : volumes) };
  }
  return undefined;
}

/** The first step of a drill would otherwise find hardly any data. */
async function writeFirstObjects(world: World, { name, nodes }: Site, random: Random): Promise<void> {
  const bucket = localBucketOf(name);
  if (world.plan.drill === undefined || objectsOf(world, bucket).length >= 10) return;
  const session = sessionAt(world, pick(random, nodes), bucket, world.tenants[0]);
  for (let count = 1; count <= 10; count++) await put(session, random, count * 20_000);
}

async function statusIfSafe({ nodes }: Site): Promise<StoreStatus | undefined> {
  const statuses = await Promise.all(nodes.map((node) => node.status()));
  const isSafe = (status: StoreStatus | undefined) =>
    isWhole(status?.safety) &&
    status.problems.length === 0 &&
    status.classes.every(({ survives }) => survives.volumes > 0);
  return statuses.every(isSafe) && nodes.every(({ host }) => host.clockAheadMs === 0) ? statuses[0] : undefined;
}

/**
 * Reports a finding unless one of the running nodes serves all requests. `despite` completes "They fail although …".
 */
export async function expectService(
  world: World,
  site: Site,
  { kind, despite }: { readonly kind: 'reads' | 'writes'; readonly despite: string },
  random: Random,
): Promise<void> {
  const running = site.nodes.filter(({ host }) => isRunning(host));
  let failure: string | undefined;
  await insist(patienceMs, async () => {
    failure = await probe(world, pick(random, running), kind, random);
    return failure === undefined || undefined;
  });
  world.timeline.count(`check: ${kind} continue with less redundancy`);
  if (failure !== undefined)
    world.timeline.report('status', `In ${site.name}, ${kind} fail although ${despite}: ${failure}`);
}

/** Waits until the node's status shows something, and reports it if that does not happen. */
export async function expectInStatus(
  world: World,
  node: Node,
  subject: string,
  shows: (status: StoreStatus) => boolean,
): Promise<void> {
  let last: StoreStatus | undefined;
  const isShown = await insist(patienceMs, async () => {
    last = await node.status();
    return (last !== undefined && shows(last)) || undefined;
  });
  if (isShown) return;
  world.timeline.log('last-status', JSON.stringify(last));
  world.timeline.report('status', `${node.name} does not show ${subject}. It says: ${last?.summary ?? 'nothing.'}`);
}

/** The server may still be repairing, so the command gets several attempts. */
export async function expectSuccess(world: World, node: Node, line: string): Promise<void> {
  let failure = '';
  const isDone = await insist(patienceMs, async () => {
    const { code, out, err } = await runLine(world, node, line, patienceMs);
    failure = (out + err).slice(-600);
    return code === 0 || undefined;
  });
  if (!isDone) world.timeline.report('advice', `On ${node.name}, \`${line}\` still fails: ${failure}`);
}
