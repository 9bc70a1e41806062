/** Frees space on volumes that are nearly full, by deleting the copies that have moved to other volumes. */
import { throwIfBug } from '../../base/errors.ts';
import { isNearlyFull } from '../replica/nearly-full.ts';
import { removeMovedCopies } from '../replica/scrub.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import type { Storage } from '../storage/storage.ts';

/** Listing a large volume takes long, so a round is followed by a pause of this many times its duration. */
const rest = { factor: 9, maxMs: 60_000 };

/** Each node does this for the volumes that it has open. Its heartbeat tells the others whether they have space. */
export async function freeSpaceRound({ registry, repair, history }: Storage, signal: AbortSignal): Promise<void> {
  const { clock } = repair;
  const startedMs = clock.monotonicMs();
  for (const registered of registry.all()) {
    const { entry, volume, isOnOtherNode, isOffline } = registered;
    if (volume === undefined || isOnOtherNode || isOffline) continue;
    // The volume monitor deals with a volume that does not answer.
    const usage = await withVolumeTimeout(clock, { signal }, (call) => volume.usage(call)).catch(throwIfBug);
    registered.hasSpace = usage === undefined ? undefined : !isNearlyFull(usage);
    if (registered.hasSpace === false && entry.state === 'active' && history?.isOld !== true)
      await removeMovedCopies(repair, volume, { signal });
  }
  await clock.sleep(Math.min(rest.maxMs, rest.factor * (clock.monotonicMs() - startedMs)), { signal });
}
