/** Decides which volumes of this machine keep the root key. See docs/design/access.md. */
import { raceAbort } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { KeyPlace, KeyPlaces } from './key-shares.ts';
import type { StoreDirectory } from './store-directory.ts';

/** A volume that does not answer within this time is skipped. */
const volumeTimeoutMs = 2_000;

/** Returns the volumes on the disks of this machine. */
export function keyPlacesOf(directory: Pick<StoreDirectory, 'local' | 'identifyVolume'>, log: Log): KeyPlace[] {
  return directory.local.map(({ id, path }) => ({
    id,
    use: async (work) => {
      using limit = deadline(systemClock, volumeTimeoutMs, `the root key on ${path}`);
      const run = async () => ((await directory.identifyVolume(path))?.id === id ? work(openOsDisk(path)) : undefined);
      return await raceAbort(run(), limit.signal).catch((thrown: unknown) => {
        const error = toCopysetError(thrown);
        log.warn('The share of the root key on a volume cannot be read or written.', { path, error });
        return undefined;
      });
    },
  }));
}

type Entry = Pick<VolumeEntry, 'state' | 'domain' | 'cause'> & { readonly id: string };

/** The active volumes keep the key. Those on one disk get the same share, unless there is no other disk. */
export function chooseHolders(places: readonly KeyPlace[], entries: readonly Entry[]): KeyPlaces {
  const known = places
    .toSorted((left, right) => (left.id < right.id ? -1 : 1))
    .flatMap((place) => entries.filter(({ id }) => id === place.id).map((entry) => ({ ...entry, place })));
  const active = known.filter(({ state }) => state === 'active');
  // The last volume must not get the whole key only because another one is away for a while.
  const holders =
    active.length === 1 ? known.filter(({ state, cause }) => state === 'active' || cause === 'offline') : active;
  const disks = [...Map.groupBy(holders, ({ domain }) => domain.join('/')).values()];
  const groups = disks.length > 1 ? disks : holders.map((holder) => [holder]);
  return {
    groups: groups.map((group) => group.map(({ place }) => place)),
    others: places.filter((place) => !holders.some((holder) => holder.place === place)),
  };
}
