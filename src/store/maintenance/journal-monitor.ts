/** Replaces the journals of lost volumes, so that the catalog survives the next loss. */

import { isUrl } from '../../base/config/volume-location.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { Log } from '../../base/observe/log.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import { journalCount, type OpenCatalog } from '../storage/catalog/open-catalog.ts';
import type { Storage } from '../storage/storage.ts';

export type JournalMonitorOptions = {
  readonly storage: Storage;
  readonly catalog: Pick<OpenCatalog, 'hasJournals' | 'journalVolumes' | 'moveJournals'>;
  readonly log: Log;
};

export async function maintainJournals(
  { storage, catalog, log }: JournalMonitorOptions,
  signal: AbortSignal,
): Promise<void> {
  if (!catalog.hasJournals) return;
  const wanted = chooseJournalVolumes(storage.registry.all(), catalog.journalVolumes());
  if (wanted === undefined || signal.aborted) return;
  await catalog.moveJournals(wanted.map(({ entry }) => entry));
  log.warn('Journals moved to other volumes.', { volumes: wanted.map(({ entry }) => entry.id) });
}

/**
 * Chooses the volumes that should hold the journals. A volume in the current set keeps its journal as long as it is
 * active, even while it is offline. Vacancies are filled with available volumes, each in a different failure domain.
 * Returns undefined if the set cannot be improved.
 */
export function chooseJournalVolumes(
  registry: readonly RegisteredVolume[],
  now: readonly VolumeId[],
): RegisteredVolume[] | undefined {
  const staying = registry.filter(({ entry }) => now.includes(entry.id) && entry.state === 'active');
  const others = registry.filter(
    ({ entry, volume, isUnreliable }) =>
      !isUrl(entry.path) &&
      !now.includes(entry.id) &&
      entry.state === 'active' &&
      volume !== undefined &&
      !isUnreliable,
  );
  const chosen = new Map(staying.map((registered) => [domainOf(registered), registered]));
  for (const registered of others)
    if (chosen.size < journalCount && !chosen.has(domainOf(registered))) chosen.set(domainOf(registered), registered);
  return chosen.size > staying.length ? [...chosen.values()] : undefined;
}

function domainOf({ entry }: RegisteredVolume): string {
  return entry.domain.join('/');
}
