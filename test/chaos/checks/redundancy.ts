/**
 * When `status` calls a site safe, all copies and fragments must be on its disks, and must be spread as widely as it
 * says. Reads cannot show that, because one copy is enough for them.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { isCopysetError } from '../../../src/base/errors.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { BlockCopies } from '../../../src/contracts/admin/object-data.ts';
import { parseCode } from '../../../src/contracts/storage/erasure-code.ts';
import { isWhole } from '../../support/whole.ts';
import { askSite, domainOf, type Site } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { hubBucket } from '../deployment/plan.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { type Piece, sparePieces, takeCensus, volumesOnDisks } from './census.ts';
import type { StoredObject } from './history.ts';

/** A write is acknowledged before its last copy is durable, so a shortfall counts only if it lasts this long. */
const settleMs = 3_000;

/** Checks about `sampleSize` objects in each site: the newest ones, and some of every age. */
export async function checkRedundancy(world: World, sampleSize = Infinity): Promise<void> {
  const all = world.history.objects.filter(
    ({ bucket, write, deletion }) => bucket !== hubBucket && write.returnedMs < now() && !deletion,
  );
  const stride = Math.max(1, Math.ceil((2 * all.length) / sampleSize));
  const sample = all.toReversed().filter((_, age) => age < sampleSize / 2 || age % stride === 0);
  for (const site of world.deployment.sites) {
    const suspects = await findShortfalls(world, site, sample);
    if (suspects.size === 0) continue;
    // An object may also have been deleted or moved between the query and the census of the disks.
    await sleep(settleMs);
    const [first, ...others] = (await findShortfalls(world, site, [...suspects.keys()])).values();
    if (first !== undefined)
      world.timeline.report(
        'status',
        `Site ${site.name} is called safe, but ${first}. ${others.length} more objects have that problem.`,
      );
  }
}

async function findShortfalls(world: World, site: Site, objects: readonly StoredObject[]) {
  const shortfalls = new Map<StoredObject, string>();
  const view = await askSite(site);
  world.timeline.count('check: redundancy of a safe site', isWhole(view?.status.safety));
  if (!isWhole(view?.status.safety)) return shortfalls;
  const { node, status } = view;
  const volumes = volumesOnDisks(site, status);
  const located = new Map<StoredObject, BlockCopies[]>();
  for (const object of objects) {
    await blocksOf(node, object).then(
      (blocks) => located.set(object, blocks),
      (error) => shortfalls.set(object, `${node.name} cannot locate ${object.bucket}/${object.key}: ${error}`),
    );
  }
  const census = Map.groupBy(takeCensus(volumes), ([piece]) => String(piece?.name));
  for (const [object, blocks] of located) {
    for (const block of blocks) {
      const isOnDisks = block.copies.every(({ volume }) => volumes.some(({ id }) => id === volume));
      const verdicts = isOnDisks
        ? (census.get(block.block) ?? [[]]).map((pieces) => judgePieces(site, status, block, pieces))
        : [judgeByServer(block)];
      world.timeline.count(`check: pieces of a block ${isOnDisks ? 'on the disks' : 'in an engine'}`);
      if (!verdicts.includes(undefined))
        shortfalls.set(object, `block ${block.block} of ${object.bucket}/${object.key} ${verdicts[0]}`);
    }
  }
  return shortfalls;
}

/** An object that the site does not have has no blocks. Other checks decide whether the site must have it. */
export function blocksOf({ admin }: Node, { bucket, key }: StoredObject): Promise<BlockCopies[]> {
  const locations = admin.objectLocations({ bucket, key }, { signal: AbortSignal.timeout(20_000) });
  return Array.fromAsync(locations).catch((error) => (isCopysetError(error, 'not_found') ? [] : Promise.reject(error)));
}

function judgeByServer({ copies, placement }: BlockCopies): string | undefined {
  const present = copies.filter(({ state }) => state === 'present').length;
  return present < placement.copies ? `has ${present} of its ${placement.copies} copies` : undefined;
}

function judgePieces(site: Site, status: StoreStatus, { placement }: BlockCopies, pieces: readonly Piece[]) {
  const where = pieces.map(({ volume }) => `${volume.node.name}/${volume.disk}`).join(', ') || 'no disk';
  const wanted = placement.erasure === undefined ? placement.copies - 1 : parseCode(placement.erasure).parity;
  if (sparePieces(pieces) < wanted) return `should have ${placement.copies} pieces, and is intact on ${where}`;
  const { survives, classes } = status;
  const claims: Record<string, [number | undefined, (piece: Piece) => unknown]> = {
    volumes: [survives?.volumes ?? Math.min(...classes.map((each) => each.survives.volumes)), ({ volume }) => volume],
    nodes: [survives?.nodesForReads, ({ volume }) => volume.node],
    racks: [survives?.racksForReads, ({ volume }) => domainOf(site, volume.node, 'rack')],
    zones: [survives?.zonesForReads, ({ volume }) => domainOf(site, volume.node, 'zone')],
  };
  for (const [level, [count = 0, placeOf]] of Object.entries(claims)) {
    const fullestFirst = [...Map.groupBy(pieces, placeOf).values()].sort((left, right) => right.length - left.length);
    if (sparePieces(fullestFirst.slice(Math.max(0, count)).flat()) < 0)
      return `is on ${where}, so it does not survive the loss of ${count} of the ${level}`;
  }
  return undefined;
}
