/**
 * Answers whether a block can be read, now or without certain volumes. Callers need not know whether that takes one
 * copy or k fragments. core/may-fail.ts answers what may still fail.
 */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type ClassLayout, copysetOf, holdersOf } from '../layout/layout.ts';
import { hasCopy } from '../volume/has-copies.ts';
import type { Volume } from '../volume/volume.ts';
import { rebuildFragments } from './coded/check-block.ts';
import { findFragments, seemsDecodable } from './coded/find-fragments.ts';
import { areEnough, type StoredAt } from './core/listed-block.ts';
import type { Gap } from './core/may-fail.ts';
import { wanted } from './core/wanted.ts';
import type { Layouts } from './layouts.ts';
import { readOrSalvage } from './salvage.ts';
import type { ScrubContext } from './scrub.ts';
import { type RegisteredVolume, type VolumeRegistry, withVolumeTimeout } from './volume-registry.ts';

/** What this process knows about the volumes and their blocks. `Storage` has all of these fields. */
export type ReplicaState = {
  readonly registry: VolumeRegistry;
  readonly layouts: Layouts;
  readonly repair: Pick<ScrubContext, 'kv' | 'clock' | 'registry' | 'layouts' | 'read' | 'queue'>;
  /**
   * The blocks for which the last repair found no intact copy, on this node and on the others. Each entry is a class
   * id, a space and a block name.
   */
  readonly unreadable: { own: ReadonlySet<string>; elsewhere: ReadonlySet<string> };
};

/** Whether the available volumes have the block, and repair has not found it unreadable. It is rarely read. */
export async function seemsIntact(
  state: ReplicaState,
  { name, classId }: Pick<BlockAddress, 'name' | 'classId'>,
  options: CallOptions,
): Promise<boolean> {
  const { own, elsewhere } = state.unreadable;
  const block = `${classId} ${name}`;
  const address = { name, classId, fragment: 0 };
  const wasUnreadable = own.has(block) || elsewhere.has(block);
  const layout = await state.layouts.current(classId, options);
  if (layout.coded === undefined)
    return (
      !wasUnreadable &&
      ((await isStored(state, layout, address, options)) || canRecover(state, layout, address, options))
    );
  const hasEnough =
    (await isStored(state, layout, address, options)) || (await seemsDecodable(state.repair, address, options));
  if (!hasEnough) return false;
  // Repair may have seen only the first fragments of a PUT, which has since been completed or repeated.
  return !wasUnreadable || canRecover(state, layout, address, options);
}

/** Reads the block, if necessary from the chunks of damaged copies or fragments. */
async function canRecover(
  { repair }: ReplicaState,
  layout: ClassLayout,
  address: BlockAddress,
  options: CallOptions,
): Promise<boolean> {
  try {
    const holders = holdersOf(layout, address.name).filter((id) => repair.registry.isAvailable(id));
    if (layout.coded !== undefined) (await rebuildFragments(repair, address, options))[Symbol.dispose]();
    else give(await readOrSalvage(repair.read, address, { signal: options.signal, holders, byName: true }));
    return true;
  } catch (error) {
    if (isCopysetError(error, 'block.unavailable')) return false;
    throw error;
  }
}

/**
 * Whether the available volumes have a copy of the block, or k fragments. They are not verified, and may be corrupt.
 */
export async function isStored(
  state: ReplicaState,
  layout: ClassLayout,
  address: BlockAddress,
  options: CallOptions,
): Promise<boolean> {
  const { registry, clock } = state.repair;
  if (layout.coded !== undefined) return areEnough(await fragmentsOn(state, registry.answering(), address, options));
  const holders = holdersOf(layout, address.name);
  for (const id of [...holders, ...registry.others(holders)]) {
    const volume = registry.isOffline(id) ? undefined : registry.volume(id);
    if (volume === undefined) continue;
    if (await withVolumeTimeout(clock, options, (call) => hasCopy(volume, address, call))) return true;
  }
  return false;
}

/** Returns at least k fragments of the block if the volumes have them, and otherwise all that they have. */
async function fragmentsOn(
  { layouts, repair: { clock, read } }: ReplicaState,
  volumes: readonly Volume[],
  block: BlockAddress,
  { signal }: CallOptions,
): Promise<readonly StoredAt[]> {
  const lookUps = wanted(await layouts.current(block.classId, { signal }), block.name).flatMap(({ holders, address }) =>
    volumes
      .filter(({ id }) => holders.includes(id))
      .map(async (volume) => {
        const has = withVolumeTimeout(clock, { signal }, (call) => hasCopy(volume, address, call));
        return (await has.catch(throwIfBug)) ? [{ volume: volume.id, address }] : [];
      }),
  );
  const inSlots = (await Promise.all(lookUps)).flat();
  throwIfAborted(signal);
  return areEnough(inSlots) ? inSlots : (await findFragments(read, block, { signal, volumes })).found;
}

/**
 * Whether `leaving` has the only copies of the block, or fragments that it cannot do without. A volume there that does
 * not answer is assumed to have one. What the `lacking` volumes have is known to be bad.
 */
export async function isOnlyOn(
  state: ReplicaState,
  leaving: readonly RegisteredVolume[],
  address: BlockAddress,
  { lacking = [], ...options }: CallOptions & Partial<Pick<Gap, 'lacking'>>,
): Promise<boolean> {
  if (isCodedClass(address.classId)) return hasNeededFragments(state, leaving, address, { ...options, lacking });
  const copyset = copysetOf(await state.layouts.current(address.classId, options), address.name);
  const holding = state.registry.holding().map(({ entry }) => entry.id);
  for (const id of new Set([...copyset, ...holding])) {
    if (lacking.includes(id) || leaving.some(({ entry }) => entry.id === id)) continue;
    if ((await lookUp(state, state.registry.get(id), address, options)) === 'present') return false;
  }
  for (const each of leaving) if ((await lookUp(state, each, address, options)) !== 'absent') return true;
  return false;
}

async function hasNeededFragments(
  state: ReplicaState,
  leaving: readonly RegisteredVolume[],
  block: BlockAddress,
  { signal, lacking }: CallOptions & Pick<Gap, 'lacking'>,
): Promise<boolean> {
  const { registry, read } = state.repair;
  const isAmong = (list: readonly RegisteredVolume[], { id }: Volume) => list.some(({ entry }) => entry.id === id);
  const holding = registry.holding().filter(({ entry }) => !lacking.includes(entry.id));
  const staying = registry.answering().filter((volume) => isAmong(holding, volume) && !isAmong(leaving, volume));
  const left = (await fragmentsOn(state, staying, block, { signal })).filter(({ isDamaged }) => !isDamaged);
  if (areEnough(left)) return false;
  const volumes = registry.answering().filter((volume) => isAmong(leaving, volume));
  const { found, silent } = await findFragments(read, block, { signal, volumes });
  const isUnique = ({ address }: StoredAt) => !left.some((each) => each.address.fragment === address.fragment);
  return volumes.length < leaving.length || silent.length > 0 || found.some(isUnique);
}

/** Asks a volume for a block. The result is `unknown` if the volume is closed, is offline or does not answer. */
async function lookUp(
  { repair: { clock } }: ReplicaState,
  registered: RegisteredVolume | undefined,
  address: BlockAddress,
  options: CallOptions,
): Promise<'present' | 'damaged' | 'absent' | 'unknown'> {
  const volume = registered?.volume;
  if (volume === undefined || registered?.isOffline === true) return 'unknown';
  try {
    const stat = await withVolumeTimeout(clock, options, (call) => volume.stat(address, call));
    if (stat === undefined) return 'absent';
    return stat.isDamaged ? 'damaged' : 'present';
  } catch {
    throwIfAborted(options.signal);
    return 'unknown';
  }
}

/** Limits the size of a node's report. After a disaster, further blocks count as lost only if no volume lists them. */
export const maxReportedBlocks = 5_000;

export function countUnreadable({ unreadable }: ReplicaState): number {
  return unreadable.own.size + unreadable.elsewhere.size;
}

/** The volumes that cannot be read now, including lost ones that the store has not forgotten. */
export function volumesAway({ registry }: ReplicaState): VolumeId[] {
  return registry
    .all()
    .flatMap(({ entry: { id }, volume }) => (volume === undefined || registry.isUnreadable(id) ? id : []));
}
