/**
 * Deletes the copies that have moved to other volumes: after the grace period, or at once if a volume is nearly full.
 * Each node does this for the volumes that it has open. A scrub finds the copies that are left over.
 */

import { maxNodeSkewMs } from '../../base/clock.ts';
import { throwIfBug } from '../../base/errors.ts';
import { partitionCount } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ClassLayout, holdersOfPartition } from '../layout/layout.ts';
import { isLowOnSpace, isNearlyFull } from '../replica/nearly-full.ts';
import { removeExtraCopies, removeMovedCopies } from '../replica/scrub.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';

/** Listing a large volume takes long, so a round is followed by a pause of this many times its duration. */
const rest = { factor: 9, maxMs: 60_000 };

/** While the layouts stay the same, another listing rarely finds anything. It waits this many times its duration. */
const relistFactor = 200;
const minLargeVolumeBlocks = 100_000;

/** For each large volume, the epochs of the layouts at its last listing, and when the next one is due anyway. */
export type Listings = Map<VolumeId, { readonly epochs: string; readonly dueMs: number }>;

/** Each node does this for the volumes that it has open. Its heartbeat tells the others whether they have space. */
export async function freeSpaceRound(
  { registry, repair, history }: Storage,
  listings: Listings,
  signal: AbortSignal,
): Promise<void> {
  const { clock } = repair;
  const startedMs = clock.monotonicMs();
  for (const registered of registry.all()) {
    const { entry, volume, isOnOtherNode, isOffline } = registered;
    if (volume === undefined || isOnOtherNode || isOffline) continue;
    // The volume monitor deals with a volume that does not answer.
    const usage = await withVolumeTimeout(clock, { signal }, (call) => volume.usage(call)).catch(throwIfBug);
    registered.hasSpace = usage === undefined ? undefined : !isNearlyFull(usage);
    registered.isLowOnSpace = usage !== undefined && entry.state === 'active' && isLowOnSpace(usage);
    if (registered.hasSpace !== false || entry.state !== 'active' || history?.isOld === true) continue;
    const epochs = repair.layouts
      .allCached()
      .map(({ epoch }) => epoch)
      .join();
    const [last, beganMs] = [listings.get(entry.id), clock.monotonicMs()];
    if (last?.epochs === epochs && beganMs < last.dueMs) continue;
    await removeMovedCopies(repair, volume, { signal });
    if (volume.blocks < minLargeVolumeBlocks) continue;
    listings.set(entry.id, { epochs, dueMs: beganMs + relistFactor * (clock.monotonicMs() - beganMs) });
  }
  await clock.sleep(Math.min(rest.maxMs, rest.factor * (clock.monotonicMs() - startedMs)), { signal });
}

/** Watches the layouts, and lists a volume when the grace period after its last move or the start has passed. */
export class FormerHolders {
  readonly #storage: Storage;
  readonly #seen = new Map<number, ClassLayout>();
  /** When each volume is due, on the monotonic clock. */
  readonly #dueAtMs = new Map<VolumeId, number>();

  constructor(storage: Storage) {
    this.#storage = storage;
  }

  async round(signal: AbortSignal): Promise<void> {
    const { registry, layouts, repair, history } = this.#storage;
    for (const layout of layouts.allCached()) {
      const before = this.#seen.get(layout.classId);
      this.#seen.set(layout.classId, layout);
      if (before === layout || (before === undefined && layout.epoch === 1)) continue;
      // Nothing records the moves that ended before the first look, so after a start any volume may have extra copies.
      const holders = before ? holdersOfEndedMoves(before, layout) : registry.all().map(({ entry }) => entry.id);
      for (const id of holders)
        if (registry.get(id)?.isOnOtherNode === false)
          this.#dueAtMs.set(id, repair.clock.monotonicMs() + repair.graceMs);
    }
    if (history?.isOld === true) return;
    // The dates of the new copies come from other nodes, whose clocks may be ahead. A volume is listed only once.
    const context = { ...repair, graceMs: repair.graceMs - maxNodeSkewMs };
    for (const [id, dueAtMs] of this.#dueAtMs) {
      if (repair.clock.monotonicMs() < dueAtMs) continue;
      const volume = registry.isOffline(id) ? undefined : registry.volume(id);
      if (volume !== undefined) await removeExtraCopies(context, volume, { signal });
      this.#dueAtMs.delete(id);
    }
  }
}

/** The earlier holders of the partitions whose move has ended. A short move may also have begun after `before`. */
function holdersOfEndedMoves(before: ClassLayout, now: ClassLayout): Set<VolumeId> {
  const found = new Set<VolumeId>();
  for (let partition = 0; partition < partitionCount; partition++) {
    if (now.moving.has(partition)) continue;
    const [earlier, current] = [holdersOfPartition(before, partition), holdersOfPartition(now, partition)];
    // A volume that only changes its slot in a coded class is left with extra fragments too.
    const mayHaveSwapped =
      now.coded !== undefined && (before.moving.has(partition) || earlier.join() !== current.join());
    for (const id of earlier) if (mayHaveSwapped || !current.includes(id)) found.add(id);
  }
  return found;
}
