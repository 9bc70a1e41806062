/**
 * A large site loses a rack while clients write and its nodes collect garbage in four slices. One more disk is down
 * from before that until the end. It is never given up, so nothing may wait for it.
 *
 * Run it at any size, with a trace: `node test/simulation/nodes/large/lose-rack.ts NODES [SEED]`
 */
import { present } from '../../../../src/base/assert.ts';
import type { VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { allLayouts, layoutCodec } from '../../../../src/store/catalog/records/layout-entry.ts';
import { collectRecords } from '../../../../src/store/catalog/stored.ts';
import { copysetOfPartition } from '../../../../src/store/layout/layout.ts';
import { sliceOf } from '../../../../src/store/object/collect/slices.ts';
import { Violation } from '../../model/violation.ts';
import { nameOf, nameOfPlace } from '../check/copy-ledger.ts';
import type { Machine } from '../site/machine.ts';
import { LargeSite, type LargeSiteOptions } from './large-site.ts';
import { Writers } from './writers.ts';

export type Outcome = {
  readonly acknowledged: number;
  /** Writes fail if they are sent to the rack, or if two of their three volumes are down. */
  readonly failed: number;
  /** The blocks that were deleted last, and had to be gone after three passes. */
  readonly collected: number;
  readonly collectors: number;
};

/** One pass over the slice that begins with the partition `from`. */
type Pass = { readonly node: string; readonly from: number; readonly beganMs: number; isOver: boolean };

const slices = 4;
const firstObjectsPerNode = 4;
const patienceMs = 120_000;

/** Rejects with a `Violation` if the site does not cope. */
export function loseRack(options: Pick<LargeSiteOptions, 'nodes' | 'seed' | 'trace'>): Promise<Outcome> {
  const site = new LargeSite({ ...options, nodeLostAfterMs: 1_000, collectPeriodMs: 2_000 });
  site.world.slices = slices;
  return site.run(() => history(site));
}

async function history(site: LargeSite): Promise<Outcome> {
  const { world } = site;
  const writers = new Writers(site);
  await site.installInRacks();
  await site.bootQuietly();
  const passes = watchPasses(site);
  await writers.createBucket();
  await Promise.all(
    site.machines.flatMap((each) => Array.from({ length: firstObjectsPerNode }, () => writers.put(each))),
  );
  await writers.deleteShare(1 / 4);

  // The coordinator collects the first slice, so that slice must find another collector.
  const coordinator = site.machines.find(({ name }) => name === site.nodes[0]?.cluster.coordinator);
  const rack = site.machines.filter((machine) => machine.rack === coordinator?.rack);
  const brokenDisk = breakDiskOutside(site, rack);
  const down = new Set([brokenDisk, ...rack.flatMap(({ node }) => node?.directory.held ?? [])]);
  let isRepaired = false;
  const writing = writers.write({ perNodePerSecond: 0.5, isOver: () => isRepaired });
  world.watch(writing);
  await untilListing(site, passes, rack);
  world.note('the rack is lost');
  for (const machine of rack) machine.crash({ cutsPower: true });
  await site.untilGivenUp(rack);
  world.note('the rack was given up');
  await world.until(() => findMove(site, brokenDisk), patienceMs);
  isRepaired = true;
  await writing;
  await world.until(() => findMissingCopy(site, brokenDisk), patienceMs);
  world.note('the copies are restored');

  const collected = await writers.deleteShare(1 / 3);
  await untilThreePasses(site, passes);
  const problem = findGarbage(site, down) ?? findMissingCopy(site, brokenDisk);
  if (problem !== undefined) throw new Violation(`after three passes, ${problem}`);
  await writers.verify();
  if (world.tally.faults > 0) throw new Violation('a healthy node was expelled');
  if (site.nodes.some(({ storage }) => storage.registry.get(brokenDisk)?.entry.state !== 'active'))
    throw new Violation('the broken disk was given up, so the passes did not have to do without it');
  const collectors = new Set(passes.map(({ node }) => node)).size;
  return { acknowledged: writers.stored.size, failed: writers.failures.length, collected, collectors };
}

/** Returns a list to which every pass is added when it begins. */
function watchPasses({ nodes, world }: LargeSite): readonly Pass[] {
  const passes: Pass[] = [];
  for (const { name, storage } of nodes) {
    const collect = storage.collector.collect.bind(storage.collector);
    storage.collector.collect = (options) => {
      const pass = { node: name, from: present(options?.slice, 'the slice').from, beganMs: world.nowMs, isOver: false };
      passes.push(pass);
      return collect(options).finally(() => {
        pass.isOver = true;
      });
    };
  }
  return passes;
}

function breakDiskOutside({ machines }: LargeSite, rack: readonly Machine[]): VolumeId {
  const machine = present(
    machines.findLast((each) => !rack.includes(each)),
    'a machine in another rack',
  );
  const { id, path } = present(machine.node?.directory.local[0], 'its first disk');
  machine.breakDisk(path);
  return id;
}

/** Resolves when a collector outside the rack has asked a volume in it for its blocks, and waits for the answer. */
async function untilListing({ world }: LargeSite, passes: readonly Pass[], rack: readonly Machine[]): Promise<void> {
  const isInRack = (host: string) => rack.some(({ name }) => name === host);
  const isCollecting = (host: string) => passes.some(({ node, isOver }) => node === host && !isOver);
  const { promise, resolve } = Promise.withResolvers<void>();
  using _ = world.network.apply(({ caller, callee, kind }) => {
    if (kind === 'volume.list' && isInRack(callee) && !isInRack(caller) && isCollecting(caller)) resolve();
    return undefined;
  });
  await promise;
}

/** A move cannot end while the broken disk is in the partition's old or new copyset. */
async function findMove({ catalog }: LargeSite, brokenDisk: VolumeId): Promise<string | undefined> {
  for (const layout of await collectRecords(catalog.kv, layoutCodec, allLayouts))
    for (const [partition, previous] of layout.moving)
      if (![...previous, ...copysetOfPartition(layout, partition)].includes(brokenDisk))
        return `partition ${partition} of class ${layout.classId} is still moving`;
  return undefined;
}

function findMissingCopy({ ledger }: LargeSite, brokenDisk: VolumeId): string | undefined {
  for (const block of ledger.blocks.filter(({ references }) => references > 0)) {
    const stored = ledger.storedOf(block).map(({ volume }) => volume);
    const missing = ledger.copysetOf(block).find((id) => id !== brokenDisk && !stored.includes(id));
    if (missing !== undefined) return `${nameOf(block)} is missing on volume ${missing}`;
  }
  return undefined;
}

function findGarbage({ ledger }: LargeSite, down: ReadonlySet<VolumeId>): string | undefined {
  for (const block of ledger.blocks.filter(({ references }) => references === 0)) {
    const left = ledger.storedOf(block).find(({ volume }) => !down.has(volume));
    if (left !== undefined) return `${nameOf(block)} is garbage, but is still on volume ${nameOfPlace(left)}`;
  }
  return undefined;
}

/** Waits until each slice has had three passes that began after this call. A pass that fails counts too. */
function untilThreePasses({ world }: LargeSite, passes: readonly Pass[]): Promise<void> {
  const sinceMs = world.nowMs;
  const countOf = (index: number) =>
    passes.filter(({ from, beganMs, isOver }) => isOver && beganMs > sinceMs && from === sliceOf(index, slices).from)
      .length;
  return world.until(() => {
    const counts = Array.from({ length: slices }, (_, index) => countOf(index));
    return Math.min(...counts) >= 3 ? undefined : `the slices have had only ${counts.join(', ')} passes`;
  }, patienceMs);
}

if (import.meta.main) {
  const [nodes = 16, seed = 1] = process.argv.slice(2).map(Number);
  console.log(await loseRack({ nodes, seed, trace: console.log }));
}
