/**
 * Replaces the journals of lost volumes, so that the catalog survives the next loss. It also adds journals for erasure
 * codes, because fragments that survive m lost disks are useless if the catalog does not.
 */

import type { Log } from '../../base/observe/log.ts';
import { codeOfClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import { journalCount, type OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { Storage } from '../startup/storage.ts';

export type JournalMonitorOptions = {
  readonly storage: Storage;
  readonly catalog: Pick<OpenCatalog, 'hasJournals' | 'journalVolumes' | 'moveJournals'>;
  readonly log: Log;
};

export async function maintainJournals(
  { storage, catalog, log }: JournalMonitorOptions,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (!catalog.hasJournals) return;
  const wanted = chooseJournalVolumes(storage.registry.all(), catalog.journalVolumes(), journalsWanted(storage));
  if (wanted === undefined || signal?.aborted === true) return;
  await catalog.moveJournals(wanted.map(({ entry }) => entry));
  log.warn('Journals moved to other volumes.', { volumes: wanted.map(({ entry }) => entry.id) });
}

/**
 * A majority of 2m+1 journals remains after m losses. Every coded class counts, even without a bucket, because the
 * journals must be there before its first bucket is.
 */
export function journalsWanted({ layouts }: Pick<Storage, 'layouts'>): number {
  const parities = layouts.allCached().flatMap(({ classId }) => codeOfClass(classId)?.parity ?? []);
  return Math.max(journalCount, ...parities.map((parity) => 2 * parity + 1));
}

/**
 * Chooses the volumes that should hold the journals. A volume in the current set keeps its journal as long as it is
 * active, even while it is offline. Vacancies are filled with available volumes, each in a different failure domain.
 * A drained volume may be pulled, so it loses its journal even without a successor, if three or more stay and all work.
 * Returns undefined if the set cannot be improved.
 */
export function chooseJournalVolumes(
  registry: readonly RegisteredVolume[],
  now: readonly VolumeId[],
  count = journalCount,
): RegisteredVolume[] | undefined {
  const staying = registry.filter(({ entry }) => now.includes(entry.id) && entry.state === 'active');
  const others = registry.filter(
    ({ entry, volume, isOffline, isUnreliable }) =>
      !isUrl(entry.path) &&
      !now.includes(entry.id) &&
      entry.state === 'active' &&
      volume !== undefined &&
      !isOffline &&
      !isUnreliable,
  );
  const chosen = new Map(staying.map((registered) => [domainOf(registered), registered]));
  for (const registered of others)
    if (chosen.size < count && !chosen.has(domainOf(registered))) chosen.set(domainOf(registered), registered);
  const isAnyDraining = registry.some(({ entry }) => now.includes(entry.id) && entry.state === 'draining');
  const working = staying.filter(({ volume, isOffline }) => volume !== undefined && !isOffline);
  const shrinks = isAnyDraining && working.length === staying.length && staying.length >= journalCount;
  const domains = new Set(staying.map(domainOf)).size;
  // Two journals on one disk could be a majority, and acknowledge a commit that no other disk has.
  const isCrowded = domains > 1 && domains < staying.length && working.length === staying.length;
  return chosen.size > domains || shrinks || isCrowded ? [...chosen.values()] : undefined;
}

function domainOf({ entry }: RegisteredVolume): string {
  return entry.domain.join('/');
}
