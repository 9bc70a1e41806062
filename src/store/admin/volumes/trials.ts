/** Foresees how the failure domains change when a second disk ends a trial, or when that disk leaves again. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { needsForce } from '../../../base/errors.ts';
import { diskNamesOfNew } from '../../../base/os/mounts.ts';
import { counted } from '../../../base/text/counted.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { printClass } from '../../layout/layout.ts';
import { SharedDisks } from '../../maintenance/shared-disks.ts';
import { takesFragments } from '../../replica/core/code-fit.ts';
import { slotsNeeded } from '../../replica/core/spare.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { usedClasses } from '../status/survival.ts';

/** Returns the entries whose domains change once this volume has left. */
export async function movedWithout(
  { storage, directory }: ServiceDependencies,
  id: VolumeId,
  call: CallOptions,
): Promise<VolumeEntry[]> {
  const others = storage.registry.all().flatMap(({ entry }) => (entry.id === id ? [] : entry));
  if (others.every(({ givenDisk }) => givenDisk === undefined)) return [];
  return new SharedDisks(storage, directory.path).preview(others, call);
}

export function withDomains(entries: readonly VolumeEntry[], moved: readonly VolumeEntry[]): VolumeEntry[] {
  return entries.map((entry) => ({ ...entry, domain: (moved.find(({ id }) => id === entry.id) ?? entry).domain }));
}

export function countDomains(entries: readonly VolumeEntry[]): number {
  return new Set(entries.flatMap(({ state, domain }) => (state === 'active' ? domain.join('/') : []))).size;
}

/** Asks for --force if a volume at this path would end a trial, and leave too few disks for the writes of a bucket. */
export async function refuseEndOfTrial(
  { storage, directory }: ServiceDependencies,
  path: string,
  call: CallOptions,
): Promise<void> {
  const own = storage.registry.holding().find(({ entry, isOnOtherNode }) => !isOnOtherNode && !isUrl(entry.path));
  const disks = isUrl(path) ? [] : await raceAbort(diskNamesOfNew(path), call.signal);
  if (own === undefined || disks.length === 0) return;
  const id = 'new' as VolumeId;
  const [site, zone, rack, node] = own.entry.domain;
  const before = storage.registry.all().map(({ entry }) => entry);
  const added: VolumeEntry = {
    ...own.entry,
    id,
    state: 'active',
    domain: [site, zone, rack, node, id],
    givenDisk: undefined,
  };
  const moved = await new SharedDisks(storage, directory.path).preview(
    [...before, added],
    call,
    new Map([[id, disks]]),
  );
  if (moved.length === 0) return;
  const after = withDomains([...before, added], moved);
  const losses: string[] = [];
  for (const { classId, writeQuorum } of await usedClasses(storage, call)) {
    if (writeQuorum === undefined) continue;
    const layout = await storage.layouts.current(classId, call);
    const { coded } = layout;
    const needed = coded === undefined ? writeQuorum : slotsNeeded(classId) + 1;
    const missing = (entries: readonly VolumeEntry[]) =>
      needed - countDomains(entries.filter((entry) => coded === undefined || takesFragments(entry, coded.kind)));
    if (missing(before) > 0 || missing(after) <= 0) continue;
    losses.push(`Writes with ${printClass(layout)} would fail until you add ${counted(missing(after), 'more disk')}.`);
  }
  if (losses.length > 0)
    throw needsForce(['A second disk ends the trial, so the volumes on the first one count as one disk.', ...losses]);
}
