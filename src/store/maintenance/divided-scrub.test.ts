/** The nodes of a site divide the comparison, and each removes its own extra copies. */
import { beforeEach, describe, expect, test, vi } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { namesOf, partitionsOf, SpreadBlocks } from '../../../test/support/spread-blocks.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { partitionOf } from '../../contracts/storage/block-name.ts';
import { allVersions } from '../catalog/records/version.ts';
import { FormerHolders } from './free-space.ts';
import { continueComparison, scrub } from './scrubber.ts';

const atOnce = { restWhenBusy: 0, restWhenIdle: 0, maxRestMs: 0 };
const ignore = () => undefined;
const { signal } = new AbortController();
const job: JobControl = { signal, expect: ignore, advance: ignore, waitFor: ignore, find: ignore };
const nodes = [0, 1, 2, 3];
const graceMs = 60_000;

let site: SpreadBlocks;
let passedMs: number;

beforeEach(async () => {
  passedMs = 0;
  const clock = { ...systemClock, wallMs: () => 1e12 + passedMs, monotonicMs: () => passedMs };
  site = await SpreadBlocks.start({ clock, graceMs });
});

/** Node 0 has the volumes 0, 4 and 8. */
function actAs(node: number): void {
  for (const [at, registered] of site.storage.registry.all().entries())
    registered.isOnOtherNode = at % nodes.length !== node;
}

function scrubOn(node: number, { isCoordinator = false } = {}): ReturnType<typeof scrub> {
  actAs(node);
  return scrub(site.storage, atOnce, { ...job, duties: { node: `${node}`, isCoordinator: () => isCoordinator } });
}

async function eraseEverywhere(): Promise<void> {
  for (const at of site.volumes.keys()) await site.erase(at, site.blocks);
}

test('each partition is compared by exactly one node, and none reads the objects', async () => {
  await site.erase(0, site.blocksOn(0));
  const ranges = vi.spyOn(site.storage.kv, 'range');
  const shares: number[][] = [];
  for (const node of nodes) shares.push([...(await site.listedDuring(() => scrubOn(node)))]);
  const ascending = (left: number, right: number) => left - right;
  expect(shares.flat().toSorted(ascending)).toEqual([...partitionsOf(site.blocks)].toSorted(ascending));
  for (const share of shares) expect(share.length).toBeLessThan(site.blocks.length / 2);
  // A node reads only the list of the classes.
  expect(ranges).toHaveBeenCalledTimes(nodes.length);
  expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)));
});

test.each(['offline', 'failing'])('a holder that is %s delays only its own partitions', async (kind) => {
  const shared = site.blocksOn(0).filter((block) => site.blocksOn(1).includes(block));
  await site.erase(0, site.blocksOn(0));
  // Only the silent volume knows the shared blocks.
  for (const at of site.volumes.keys()) if (at !== 1) await site.erase(at, shared);
  const list = vi.spyOn(site.volumes[1] as (typeof site.volumes)[1], 'list');
  if (kind === 'failing') list.mockRejectedValue(new CopysetError('node.unreachable', 'no answer'));
  else site.registered(1).isOffline = true;
  const comparisons = [];
  for (const node of nodes) comparisons.push(await scrubOn(node));
  expect(shared).not.toEqual([]);
  expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)).difference(namesOf(shared)));
  list.mockRestore();
  site.registered(1).isOffline = false;
  for (const [node, comparison] of comparisons.entries()) {
    actAs(node);
    await continueComparison(site.storage, comparison, {});
    expect(comparison.isDone).toBe(true);
  }
  expect(await site.queued()).toEqual(namesOf(site.blocksOn(0)));
});

test('the coordinator reads no objects after a scrub of disks', async () => {
  const ranges = vi.spyOn(site.storage.kv, 'range');
  await scrubOn(0, { isCoordinator: true });
  expect(ranges.mock.calls.map(([{ from }]) => from[0])).not.toContain(allVersions.from[0]);
});

describe('the search for blocks that no storage engine has', () => {
  beforeEach(async () => {
    for (const each of site.storage.registry.all()) each.entry = { ...each.entry, path: `s3://host/${each.entry.id}` };
    await eraseEverywhere();
  });

  test('leaves out only the partitions of a volume that is down', async () => {
    site.registered(1).isOffline = true;
    await scrubOn(0, { isCoordinator: true });
    expect(await site.queued()).toEqual(namesOf(site.blocks).difference(namesOf(site.blocksOn(1))));
  });

  test('covers another 64th in each scrub of a very large site', async () => {
    const usage = { blocks: 1e9, liveBytes: 0, usedBytes: 0, freeBytes: 0 };
    for (const volume of site.volumes) vi.spyOn(volume, 'usage').mockResolvedValue(usage);
    for (let scrubs = 0; scrubs < 16; scrubs++) await scrubOn(0, { isCoordinator: true });
    const wasDue = site.blocks.filter(({ name }) => (partitionOf(name) + 63) % 64 < 16);
    expect(await site.queued()).toEqual(namesOf(wasDue));
  });
});

describe('a former holder', () => {
  const copies = () => site.volumes.map(({ blocks }) => blocks);
  const wantedCopies = () => site.volumes.map((_, at) => site.blocksOn(at).length);

  test('removes its copies in its own scrub, once the new ones are old enough', async () => {
    passedMs += graceMs;
    await site.drain(1);
    await site.finishMoves();
    const before = copies();
    await scrubOn(1);
    expect(copies()).toEqual(before);
    passedMs += graceMs;
    await scrubOn(0);
    expect(copies()[1]).toBe(before[1]);
    for (const node of nodes) await scrubOn(node);
    expect(copies()).toEqual(wantedCopies());
  });

  test.each(['during', 'only after'])('removes them without a scrub, if it looks %s the move', async (when) => {
    const formerHolders = new FormerHolders(site.storage);
    await formerHolders.round(signal);
    await site.drain(1);
    if (when === 'during') await formerHolders.round(signal);
    await site.finishMoves();
    await formerHolders.round(signal);
    expect(copies()[1]).toBeGreaterThan(0);
    passedMs += graceMs;
    await formerHolders.round(signal);
    expect(copies()).toEqual(wantedCopies());
  });

  test('removes them without a scrub, if the move has ended before it starts to look', async () => {
    await site.drain(1);
    await site.finishMoves();
    const formerHolders = new FormerHolders(site.storage);
    await formerHolders.round(signal);
    expect(copies()[1]).toBeGreaterThan(0);
    passedMs += graceMs;
    await formerHolders.round(signal);
    expect(copies()).toEqual(wantedCopies());
  });

  test('removes them without a scrub, if its clock is a little behind those of the new holders', async () => {
    const formerHolders = new FormerHolders(site.storage);
    await formerHolders.round(signal);
    await site.drain(1);
    await site.finishMoves();
    await formerHolders.round(signal);
    passedMs += graceMs;
    vi.spyOn(site.storage.repair.clock, 'wallMs').mockReturnValue(1e12 + passedMs - 30_000);
    await formerHolders.round(signal);
    expect(copies()).toEqual(wantedCopies());
  });

  test('first restores the copies that only it has', async () => {
    const moved = site.blocksOn(1);
    await site.drain(1);
    await site.finishMoves();
    for (const at of site.volumes.keys()) if (at !== 1) await site.erase(at, moved);
    passedMs += graceMs;
    for (const node of nodes) await scrubOn(node);
    expect(copies()).toEqual(wantedCopies());
  });
});

test('a volume with more than one page of blocks is compared in all partitions', async () => {
  const large = await SpreadBlocks.start({ volumes: 3, bucketDefaults: { blockBytes: 1024 } });
  const body = bodyOf(large.storage.context.random.bytes(1500 * 1024));
  await large.storage.store.put('models', 'large', { body, headers: { metadata: {} } });
  await large.erase(0, large.blocks);
  await scrub(large.storage, atOnce, job);
  expect(await large.queued()).toEqual(namesOf(large.blocks));
});
