/** Determines the current state of a volume, for `status` and `volume ls`. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { VolumeCondition, VolumeStatus } from '../../../contracts/admin/contract.ts';
import { partitionCount } from '../../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { indexBytesPerBlock } from '../../../contracts/storage/memory-needs.ts';
import { engineCopiesOf, isUrl } from '../../../contracts/storage/volume-location.ts';
import { kindOf } from '../../catalog/records/volume-entry.ts';
import { type ClassLayout, copysetOfPartition } from '../../layout/layout.ts';
import { isLost, type Outage, type VolumeMonitor } from '../../maintenance/volume-monitor.ts';
import type { VolumeHealth } from '../../replica/core/volume-health.ts';
import { namesOfVolumes } from '../../replica/volume-names.ts';
import type { RegisteredVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';
import type { VolumeUsage } from '../../volume/volume.ts';

const statusTimeoutMs = 2_000;
const noUsage = { liveBytes: 0, usedBytes: 0, freeBytes: 0 };

export function volumeStatuses(
  storage: Storage,
  volumeMonitor: VolumeMonitor,
  volumes: readonly RegisteredVolume[],
): Promise<VolumeStatus[]> {
  const names = namesOfVolumes(storage.registry);
  return Promise.all(volumes.map((registered) => volumeStatus(storage, volumeMonitor, registered, names)));
}

export async function volumeStatus(
  storage: Storage,
  volumeMonitor: VolumeMonitor,
  registered: RegisteredVolume,
  names = namesOfVolumes(storage.registry),
): Promise<VolumeStatus> {
  using limit = deadline(storage.repair.clock, statusTimeoutMs, 'the state of a volume');
  const { entry } = registered;
  const health =
    entry.state === 'active' || entry.state === 'draining'
      ? await volumeMonitor.look(registered, limit.signal).catch(() => lastHealth(volumeMonitor, entry.id))
      : volumeMonitor.healthOf(entry.id);
  const answer = await registered.volume?.usage(limit).catch(() => undefined);
  if (answer !== undefined) registered.indexBytes = answer.indexBytes;
  const usage = answer ?? lastUsage(registered);
  const drained = entry.state === 'draining' && !(await isPlacedOn(storage, entry.id, limit));
  if (answer !== undefined) registered.isFull = isFull(registered, answer, storage.context.bucketDefaults.blockBytes);
  const state = drained ? 'drained' : stateOf(registered, health);
  const outage = state === 'gone' || state === 'suspect' ? volumeMonitor.outageOf(entry.id) : undefined;
  const reason = reasonOf(registered, state, outage, storage.repair.clock.wallMs());
  return {
    id: entry.id,
    name: names.get(entry.id) ?? entry.id,
    path: entry.path,
    ...(registered.node === undefined ? {} : { node: registered.node }),
    domain: entry.domain.join('/'),
    weight: entry.weight,
    ...(entry.isWeightChosen && { isWeightChosen: true }),
    kind: kindOf(entry),
    state,
    isLost: isLost(entry),
    ...(reason === undefined ? {} : { reason }),
    ...((outage?.hasLastCopies || outage?.lostAtMs === Number.POSITIVE_INFINITY) && { isAwaited: true }),
    ...usage,
    ...(answer === undefined && { isUsageUnknown: true }),
    engineCopies: engineCopiesOf(entry.path),
  };
}

/** A node that is short of memory answers slowly, so its indexes must count even without an answer. */
function lastUsage({ entry, volume, indexBytes }: RegisteredVolume): VolumeUsage {
  if (volume === undefined) return { ...noUsage, blocks: 0 };
  const { blocks } = volume;
  // A storage engine may have blocks that are in no index.
  return { ...noUsage, blocks, indexBytes: isUrl(entry.path) ? indexBytes : blocks * indexBytesPerBlock };
}

/** Asks the available volumes whether they are full, as `volumeStatus` does. */
export async function checkFreeSpace({ registry, repair, context }: Storage, options: CallOptions): Promise<void> {
  using limit = deadline(repair.clock, statusTimeoutMs, 'the free space of the volumes', options);
  const check = async (registered: RegisteredVolume) => {
    const usage = await registered.volume?.usage(limit).catch(throwIfBug);
    if (usage !== undefined) registered.isFull = isFull(registered, usage, context.bucketDefaults.blockBytes);
  };
  await Promise.all(registry.all().flatMap((registered) => (registered.isOffline ? [] : check(registered))));
}

/** Whether a partition is assigned to the volume or still being moved away from it. */
async function isPlacedOn({ layouts }: Storage, id: VolumeId, options: CallOptions): Promise<boolean> {
  const all = await layouts.loadAll(options);
  const uses = (sets: Iterable<readonly VolumeId[]>) => Iterator.from(sets).some((set) => set.includes(id));
  return all.some(({ copysets, moving }) => uses(copysets) || uses(moving.values()));
}

/**
 * Returns the health to report if the check failed: either it timed out, or its result could not be recorded because
 * the catalog has too few journals.
 */
function lastHealth(volumeMonitor: VolumeMonitor, id: VolumeId): VolumeHealth {
  const known = volumeMonitor.healthOf(id);
  return known.state === 'ok' ? { state: 'silent', sinceMs: 0 } : known;
}

/**
 * Whether the volume is full. A full volume needs space for two blocks to leave that state, which prevents flapping.
 */
function isFull({ isFull: wasFull }: RegisteredVolume, { freeBytes }: VolumeUsage, blockBytes: number): boolean {
  return freeBytes < (wasFull ? 2 : 1) * blockBytes;
}

function stateOf({ entry, isFull }: RegisteredVolume, health: VolumeHealth): VolumeCondition {
  if (entry.state === 'retired' || entry.state === 'lost') return 'retired';
  if (health.state === 'gone' || health.state === 'lost') return 'gone';
  if (health.state === 'silent') return 'suspect';
  if (entry.state === 'draining') return 'draining';
  return isFull ? 'full' : 'active';
}

/** A reason has no commands, because it is shown in tables, where nothing adds the flags that name the store. */
function reasonOf(
  { entry, checkError }: RegisteredVolume,
  state: VolumeCondition,
  outage: Outage | undefined,
  nowMs: number,
): string | undefined {
  if (state === 'full') return 'Less than one block is free. Reads and deletes go on. Delete objects or add a volume.';
  if (state === 'drained') return 'Nothing on it is needed, so it can be removed with `volume forget`.';
  if (outage === undefined) return entry.reason;
  if (outage.isLoading) return 'It is being opened, and is used as soon as its index has been read.';
  const cause = checkError?.code === 'disk.io' ? `: ${checkError.message}. Check the disk or storage engine` : '';
  const since = `${state === 'gone' ? 'Offline' : 'Not answering'} since ${timeOf(outage.sinceMs)}${cause}.`;
  if (outage.hasLastCopies) return `${since} The store waits for it, because it may have the last copy of some data.`;
  // The volume is past its deadline, but its loss cannot be recorded while the catalog is read-only.
  if (outage.lostAtMs <= nowMs) return `${since} Re-replication starts when writes are accepted again.`;
  if (outage.lostAtMs < Number.POSITIVE_INFINITY)
    return `${since} Re-replication starts at ${timeOf(outage.lostAtMs)}.`;
  return `${since} It is used again when it returns.`;
}

/** Formats a timestamp as a local time of day, such as `14:05:09`. */
function timeOf(wallMs: number): string {
  return new Date(wallMs).toTimeString().slice(0, 8);
}

/**
 * Estimates how many blocks have a copy on an offline volume. Such volumes are not replaced yet, so their blocks are
 * not in the repair queue. `held` has the number of blocks on each of these volumes. The result is exact for one
 * volume. With several volumes, their common partitions are used to estimate the overlap, so that each block counts
 * once.
 */
export function estimateOfflineBlocks(layout: ClassLayout, held: ReadonlyMap<VolumeId, number>): number {
  let copies = 0;
  let blocks = 0;
  for (let partition = 0; partition < partitionCount; partition++) {
    const previous = layout.moving.get(partition) ?? [];
    const holders = new Set([...copysetOfPartition(layout, partition), ...previous]);
    const away = [...holders].filter((id) => held.has(id)).length;
    copies += away;
    if (away > 0 && !hasReadableSource(previous, held)) blocks += 1;
  }
  const total = [...held.values()].reduce((sum, each) => sum + each, 0);
  return copies === 0 ? 0 : Math.ceil((total * blocks) / copies);
}

/**
 * Whether a moving partition still has a readable previous volume. If so, `countUnderReplicated` already counts its
 * blocks as waiting to be moved.
 */
function hasReadableSource(previous: readonly VolumeId[], held: ReadonlyMap<VolumeId, number>): boolean {
  return previous.some((id) => !held.has(id));
}

/**
 * Returns the number of blocks on each volume in `away`. For a volume that is not open, the number is estimated from
 * its weight. So it is for a volume of another node, unless that was larger when this node last asked it.
 */
export function blocksHeld(away: readonly RegisteredVolume[], all: readonly RegisteredVolume[]): Map<VolumeId, number> {
  const isCounted = (each: RegisteredVolume) => each.volume !== undefined && !(each.isOnOtherNode && each.isOffline);
  const open = all.filter((each) => each.entry.state === 'active' && isCounted(each));
  const blocks = open.reduce((sum, { volume }) => sum + (volume?.blocks ?? 0), 0);
  const weight = open.reduce((sum, { entry }) => sum + entry.weight, 0);
  const estimateBlocks = ({ entry }: RegisteredVolume) =>
    weight === 0 ? 1 : Math.round((blocks / weight) * entry.weight);
  const blocksOn = (each: RegisteredVolume) =>
    Math.max(each.volume?.blocks ?? 0, each.volume === undefined || each.isOnOtherNode ? estimateBlocks(each) : 0);
  return new Map(away.map((each) => [each.entry.id, blocksOn(each)]));
}
