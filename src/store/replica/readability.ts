/**
 * Answers whether a block can be read, now or without certain volumes. Callers need not know that one intact copy is
 * enough. survival.ts answers what may still fail.
 */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../base/block-address.ts';
import type { VolumeId } from '../../base/ids.ts';
import type { VolumeEntry } from '../catalog/records/volume-entry.ts';
import { type ClassLayout, copysetOf, holdersOf } from '../layout/layout.ts';
import type { Volume } from '../volume/volume.ts';
import type { VolumeFacts } from './core/last-copies.ts';
import type { Layouts } from './layouts.ts';
import type { ScrubContext } from './scrub.ts';
import { type RegisteredVolume, type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

/** What this process knows about the volumes and their blocks. `Storage` has all of these fields. */
export type ReplicaState = {
  readonly registry: VolumeRegistry;
  readonly layouts: Layouts;
  readonly repair: Pick<ScrubContext, 'kv' | 'clock' | 'registry'>;
  /**
   * The blocks for which the last repair found no intact copy, on this node and on the others. Each entry is a class
   * id, a space and a block name.
   */
  readonly unreadable: { own: ReadonlySet<string>; elsewhere: ReadonlySet<string> };
};

/** Whether an available volume has the block, and repair has not found it unreadable. The block is not read. */
export async function seemsIntact(
  state: ReplicaState,
  { name, classId }: Pick<BlockAddress, 'name' | 'classId'>,
  options: CallOptions,
): Promise<boolean> {
  const { own, elsewhere } = state.unreadable;
  const block = `${classId} ${name}`;
  if (own.has(block) || elsewhere.has(block)) return false;
  return isAnywhere(state, await state.layouts.current(classId, options), { name, classId, fragment: 0 }, options);
}

/** Whether any available volume has a copy of the block. The copy is not verified, so it may be corrupt. */
export async function isAnywhere(
  { repair: { registry, clock } }: ReplicaState,
  layout: ClassLayout,
  address: BlockAddress,
  options: CallOptions,
): Promise<boolean> {
  const holders = holdersOf(layout, address.name);
  for (const id of [...holders, ...registry.others(holders)]) {
    const volume = registry.isOffline(id) ? undefined : registry.volume(id);
    if (volume === undefined) continue;
    if (await withVolumeTimeout(clock, options, (call) => hasCopy(volume, address, call))) return true;
  }
  return false;
}

export async function hasCopy(volume: Volume, address: BlockAddress, options: CallOptions): Promise<boolean> {
  return volume.pageCache?.placeOf(address) !== undefined || (await volume.stat(address, options)) !== undefined;
}

/** Whether `leaving` has the only copies of the block. A volume there that does not answer is assumed to have one. */
export async function isOnlyOn(
  state: ReplicaState,
  leaving: readonly RegisteredVolume[],
  address: BlockAddress,
  options: CallOptions,
): Promise<boolean> {
  const copyset = copysetOf(await state.layouts.current(address.classId, options), address.name);
  const holding = state.registry.holding().map(({ entry }) => entry.id);
  for (const id of new Set([...copyset, ...holding])) {
    if (leaving.some(({ entry }) => entry.id === id)) continue;
    if ((await lookUp(state, state.registry.get(id), address, options)) === 'present') return false;
  }
  for (const each of leaving) if ((await lookUp(state, each, address, options)) !== 'absent') return true;
  return false;
}

/** Asks a volume for a block. The result is `unknown` if the volume is closed, is offline or does not answer. */
async function lookUp(
  { repair: { clock } }: ReplicaState,
  registered: RegisteredVolume | undefined,
  address: BlockAddress,
  options: CallOptions,
): Promise<'present' | 'absent' | 'unknown'> {
  const volume = registered?.volume;
  if (volume === undefined || registered?.isOffline === true) return 'unknown';
  try {
    const stat = await withVolumeTimeout(clock, options, (call) => volume.stat(address, call));
    return stat === undefined ? 'absent' : 'present';
  } catch {
    throwIfAborted(options.signal);
    return 'unknown';
  }
}

export function countUnreadable({ unreadable }: ReplicaState): number {
  return unreadable.own.size + unreadable.elsewhere.size;
}

/** The volumes that cannot be read now, including lost ones that the store has not forgotten. */
export function volumesAway({ registry }: ReplicaState): VolumeId[] {
  return registry.all().flatMap(({ entry, volume, isOffline }) => (volume === undefined || isOffline ? entry.id : []));
}

/** Returns the placement classes in which some block may have all its copies on the volumes that are `away`. */
export async function classesAtRisk(
  state: ReplicaState,
  away: readonly VolumeId[],
  options: CallOptions,
): Promise<ReadonlySet<number>> {
  const { nodeOf = String } = state.registry;
  const countNodes = (ids: readonly VolumeId[]) => new Set(ids.map(nodeOf)).size;
  const nodesAway = countNodes(away);
  const mayBeAway = (layout: ClassLayout) => {
    const holders = [...layout.copysets, ...layout.moving.values()];
    return (layout.copysets[0]?.length ?? 0) <= away.length && holders.some((ids) => countNodes(ids) <= nodesAway);
  };
  return new Set((await state.layouts.loadAll(options)).filter(mayBeAway).map(({ classId }) => classId));
}

/** What `hasLastCopies` needs to know, for these entries of the catalog. The `leaving` volumes count as unreadable. */
export function volumeFacts(
  { registry }: ReplicaState,
  volumes: readonly VolumeEntry[],
  leaving: readonly VolumeId[],
): VolumeFacts {
  const entries = new Map(volumes.map((volume) => [volume.id, volume]));
  return {
    domainOf: (id) => entries.get(id)?.domain,
    isReadable: (id) => entries.get(id)?.state !== 'lost' && registry.isAvailable(id) && !leaving.includes(id),
  };
}
