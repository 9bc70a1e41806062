/**
 * Lets a command wait for the background repair and show its progress. The command itself moves nothing, so the work
 * continues if the command, or the node that it was sent to, is stopped.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import type { JobProgress } from '../../../contracts/admin/contract.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOfPartition, printClass, type Slot, slotsOfPartition } from '../../layout/layout.ts';
import { slotsNeeded } from '../../replica/core/spare.ts';
import { nameOfVolume } from '../../replica/volume-names.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { combineRepairs, gatherReports, ownReport } from '../status/node-reports.ts';
import { giveUpGoneDisks } from './gone-disks.ts';
import { despiteOutages } from './outages.ts';

const pollMs = 200;

/** Selects moving partitions by their previous volumes and their slots. */
type MoveFilter = (previous: readonly VolumeId[], slots: readonly Slot[]) => boolean;

/** Waits until no partition moves away from these volumes any more. */
export function waitUntilEmpty(deps: ServiceDependencies, ids: readonly VolumeId[], job: JobControl): Promise<void> {
  const isAffected = (holders: readonly VolumeId[]) => holders.some((id) => ids.includes(id));
  return waitForMoves(deps, isAffected, job);
}

/**
 * Like `waitUntilEmpty`, for volumes that were replaced because they failed. A move cannot finish while another disk of
 * its copyset is gone, as when several disks were exchanged at once. So such disks are given up, if they are offline
 * now. It also waits for the holes of coded classes, and for the copies that the successors add to short copysets,
 * because neither moves from the lost volume any more.
 */
export function waitUntilRestored(deps: ServiceDependencies, ids: readonly VolumeId[], job: JobControl): Promise<void> {
  const { registry } = deps.storage;
  const successors = ids.flatMap((id) => registry.get(id)?.entry.replacedBy ?? []);
  const isHolding = (id: VolumeId) => ['active', 'draining'].includes(registry.get(id)?.entry.state ?? '');
  const gainsCopy: MoveFilter = (previous, slots) => {
    const current = slots.flatMap(({ volume }) => volume ?? []);
    return current.some((id) => successors.includes(id)) && previous.filter(isHolding).length < current.length;
  };
  const isAffected: MoveFilter = (previous, slots) =>
    previous.some((id) => ids.includes(id)) ||
    gainsCopy(previous, slots) ||
    slots.some(({ earlier }) => earlier.includes(undefined));
  return waitForMoves(deps, isAffected, job, new Set(offlineVolumes(deps).map(({ entry }) => entry.id)));
}

export function waitForAllMoves(deps: ServiceDependencies, job: JobControl): Promise<void> {
  return waitForMoves(deps, () => true, job);
}

/** Follows the repair of all nodes until no partition moves any more. */
export function followRepair(deps: ServiceDependencies, options?: CallOptions): AsyncIterable<JobProgress> {
  const work = (job: JobControl) => waitForAllMoves(deps, job);
  return deps.jobs.follow(deps.jobs.start({ kind: 'rebalance', unit: 'blocks' }, work), options);
}

/** For each job, the number of blocks that each node had repaired when the job last asked. */
const repairedSoFar = new WeakMap<JobControl, Map<string, number>>();

/** Adds the repairs since the last call to the job's progress. Returns the reports of all nodes. */
async function countRepairs(deps: ServiceDependencies, job: JobControl) {
  const repairedBy = repairedSoFar.getOrInsert(job, new Map());
  const reports = new Map([...(await gatherReports(deps, job)), ['', ownReport(deps)]]);
  for (const [node, { repairedBlocks = 0 }] of reports) {
    const added = repairedBlocks - (repairedBy.get(node) ?? repairedBlocks);
    if (added > 0) job.advance(added);
    repairedBy.set(node, repairedBlocks);
  }
  return reports;
}

/** Runs a change of the volumes. The count covers all of it, because the repair also works while no move is awaited. */
export async function runChange(
  deps: ServiceDependencies,
  job: JobControl,
  change: () => Promise<void>,
): Promise<void> {
  await countRepairs(deps, job);
  await despiteOutages(deps, job, change);
  await countRepairs(deps, job);
  job.expect(0);
}

async function waitForMoves(
  deps: ServiceDependencies,
  isAffected: MoveFilter,
  job: JobControl,
  mayGiveUp: ReadonlySet<VolumeId> = new Set(),
): Promise<void> {
  const { layouts, repair } = deps.storage;
  const reported = new Set<string>();
  deps.wakeRepair();
  for (;;) {
    const all = await despiteOutages(deps, job, () => layouts.loadAll(job));
    const moving = all.flatMap((layout) => holdersOfMoves(layout, isAffected));
    const reports = await countRepairs(deps, job);
    if (moving.length === 0) return job.expect(0);
    const holders = new Set(moving.flat());
    const short = [...reports.values()]
      .flatMap(({ shortages = [] }) => shortages)
      .find(({ volume }) => holders.has(volume));
    job.waitFor(short && `space on volume ${nameOfVolume(deps.storage.registry, short.volume)}`);
    const offlineHolders = () => offlineVolumes(deps).filter(({ entry }) => holders.has(entry.id));
    const kept = await giveUpGoneDisks(
      deps,
      offlineHolders().filter(({ entry }) => mayGiveUp.has(entry.id)),
      job,
    );
    for (const where of new Set(offlineHolders().map(locationOf)).difference(reported)) {
      reported.add(where);
      job.find({
        where,
        problem: 'is offline. Some copies wait until it returns or is given up; see `copyset status`.',
      });
    }
    for (const where of new Set(classesWithoutSpare(all, isAffected)).difference(reported)) {
      reported.add(where);
      job.find({ where, problem: 'has too few volumes left. A drain of its fragments waits until you add one.' });
    }
    const { done = 0, total } = combineRepairs([...reports.values()].flatMap(({ jobs }) => jobs)) ?? {};
    if (total !== undefined) job.expect(total - done);
    else refuseIfBlocked(deps, holders, kept);
    await repair.clock.sleep(pollMs, job);
  }
}

/** The old and new volumes of each affected move. */
function holdersOfMoves(layout: ClassLayout, isAffected: MoveFilter): VolumeId[][] {
  return [...layout.moving]
    .filter(([partition, previous]) => isAffected(previous, slotsOfPartition(layout, partition)))
    .map(([partition, previous]) => [...previous, ...copysetOfPartition(layout, partition)]);
}

/** The coded classes with an affected move to at most k volumes. */
function classesWithoutSpare(layouts: readonly ClassLayout[], isAffected: MoveFilter): string[] {
  const lacksSpare = (layout: ClassLayout) =>
    [...layout.moving].some(
      ([partition, previous]) =>
        isAffected(previous, slotsOfPartition(layout, partition)) &&
        copysetOfPartition(layout, partition).length <= slotsNeeded(layout.classId),
    );
  return layouts
    .filter((layout) => layout.coded && lacksSpare(layout))
    .map((layout) => `The code ${printClass(layout)}`);
}

function offlineVolumes({ storage: { registry } }: ServiceDependencies): RegisteredVolume[] {
  return registry.holding().filter(({ entry }) => !registry.isAvailable(entry.id));
}

function locationOf({ entry, node }: RegisteredVolume): string {
  return node === undefined ? entry.path : `${entry.path} on ${node}`;
}

/**
 * A volume that may have last copies is never given up by itself, so waiting for it could take forever. `kept` has such
 * volumes of other nodes.
 */
function refuseIfBlocked(
  { storage, volumeMonitor }: ServiceDependencies,
  holders: ReadonlySet<VolumeId>,
  kept: readonly VolumeId[],
): void {
  const awaited = storage.registry
    .holding()
    .filter(({ entry }) => holders.has(entry.id))
    .filter(({ entry }) => kept.includes(entry.id) || volumeMonitor.outageOf(entry.id)?.hasLastCopies === true);
  if (awaited.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `The repair cannot finish while the store waits for ${awaited.map(locationOf).join(', ')}. ` +
      'Bring these volumes back, or retire or replace them. Then run this command again.',
  );
}
