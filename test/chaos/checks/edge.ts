/**
 * After the faults, every machine of the edge must serve the tenants again, and hold no plaintext of encrypted objects.
 */
import { readFile } from 'node:fs/promises';
import { systemDisk } from '../backends/backend.ts';
import { publishedPlan, readThroughEdge, tenantOf } from '../clients/edge.ts';
import type { Tenant } from '../clients/endpoints.ts';
import { secretLabel } from '../clients/protection.ts';
import { weightsBytes } from '../clients/trainer.ts';
import { filesBelow } from '../deployment/files.ts';
import type { Node } from '../deployment/node.ts';
import { publishedBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { insist, objectsOf } from './reader.ts';

const patienceMs = 30_000;
const recentObjects = 8;

export async function checkEdge(world: World): Promise<void> {
  const { timeline, edge, deployment } = world;
  if (timeline.hasGivenUp) return;
  await Promise.all(edge.nodes.map((node) => checkReads(world, node)));
  // Every object begins with the first of these texts.
  const plaintext = publishedPlan(world).isEncrypted ? 'property of ' : secretLabel;
  for (const node of edge.nodes) await checkNoPlaintext(world, node, plaintext);
  if (deployment.plan.fleet !== undefined) for (const node of edge.nodes) await checkMembership(world, node);
}

/** Asks for every key that was ever written, so that the judge sees what the view has missed or has kept too long. */
export async function auditView(world: World, node: Node): Promise<void> {
  const versions = world.history.versions.filter(({ bucket }) => bucket === publishedBucket);
  const byKey = new Map([...objectsOf(world, publishedBucket), ...versions].map((each) => [each.key, each]));
  const endMs = now() + patienceMs;
  for (const object of byKey.values()) {
    const isPresent = await readThroughEdge(world, node, world.edge.key, object);
    world.timeline.count('check: key in the view of the edge', isPresent !== undefined);
    // During a fault, each read may last until it times out.
    if (isPresent === undefined && now() > endMs) return;
  }
}

async function checkReads(world: World, node: Node): Promise<void> {
  const all = objectsOf(world, publishedBucket);
  for (const object of all.filter(({ bytes }, at) => bytes === weightsBytes || at >= all.length - recentObjects)) {
    const read = (key: Tenant) => insist(patienceMs, () => readThroughEdge(world, node, key, object));
    const isPresent = (await read(world.edge.key)) === undefined ? undefined : await read(tenantOf(world, object));
    world.timeline.count('check: object at the edge', isPresent === true);
    if (isPresent === undefined)
      return world.timeline.report('data', `${node.name} cannot read ${object.key}; see requests.log.`);
  }
}

async function checkNoPlaintext({ timeline }: World, { host }: Node, plaintext: string): Promise<void> {
  timeline.count('check: no plaintext at the edge');
  for (const file of [...(await filesBelow(host.outerPath(systemDisk, 'data'))), host.logOf('copyset')]) {
    if ((await readFile(file).catch(() => undefined))?.includes(plaintext))
      timeline.report('isolation', `${host.name} has the plaintext of an encrypted object in ${file}.`);
  }
}

/** A member may still skip another one that has failed, but its list must have all of them. */
async function checkMembership({ timeline, edge }: World, { name, admin }: Node): Promise<void> {
  const status = await insist(patienceMs, async () => {
    const own = await admin.statusAtEdge({}, { signal: AbortSignal.timeout(8_000) }).catch(() => undefined);
    const heard = own?.fleet?.members.filter(({ state }) => state !== 'silent');
    return heard?.length === edge.nodes.length ? own : undefined;
  });
  if (status === undefined) return timeline.report('status', `${name} does not know all members of its fleet.`);
  timeline.log('last-status', JSON.stringify(status));
  timeline.count('check: blocks from other members', (status.bytesFrom?.members ?? 0) > 0);
}
