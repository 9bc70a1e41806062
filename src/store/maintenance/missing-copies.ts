/**
 * Finds copies that are missing from volumes, either among the blocks written since a catalog revision or among all
 * blocks. Also finds blocks that no volume has, which can happen after several volumes were restored from backups.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../base/block-address.ts';
import { partitionCount, partitionOf } from '../../base/block-name.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import { keyPrefixes, type RecordKind } from '../catalog/codec/keys.ts';
import { allParts, partCodec } from '../catalog/records/part.ts';
import { blockOfRepairKey } from '../catalog/records/repair-entry.ts';
import { allVersions, type Content, versionCodec } from '../catalog/records/version.ts';
import type { RepairEntry } from '../catalog/repair-queue.ts';
import { scanRecords } from '../catalog/stored.ts';
import type { Change, Revision } from '../kv/kv.ts';
import { copysetOf } from '../layout/layout.ts';
import { contentsOf } from '../object/collect/mark.ts';
import { walkContent } from '../object/content/manifest.ts';
import { areEnough, lackingVolumes } from '../replica/core/listed-block.ts';
import { slotsNeeded } from '../replica/core/spare.ts';
import { type WantedSlot, wanted } from '../replica/core/wanted.ts';
import { hasCopy, isStored } from '../replica/readability.ts';
import type { Storage } from '../storage/storage.ts';

const changesPerPage = 500;

/**
 * Whether the commit may depend on new copies. Only its keys are examined, because it may contain records that only a
 * newer program can decode.
 */
export function addsCopies(change: Change): boolean {
  const hasContent = change.puts.some(({ key }) => isOf('object', key) || isOf('part', key));
  return movesPartitions(change) || hasContent || repairedBlocks(change).length > 0;
}

/**
 * Finds the copies that are missing from `volumes`, among the blocks referenced by commits later than revision `after`.
 * Returns undefined if all blocks must be compared instead. That is the case if the layout has changed, because whole
 * partitions may have moved, or if some block is on no volume, because it may have been either deleted or lost. Throws
 * `kv.compacted` if the change log does not go back far enough.
 */
export async function findMissingSince(
  storage: Storage,
  { volumes, after }: { readonly volumes: ReadonlySet<VolumeId>; readonly after: Revision },
  options: CallOptions,
): Promise<RepairEntry[] | undefined> {
  const missing = new Map<string, RepairEntry>();
  for (let from = after; ; ) {
    const changes = await storage.repair.kv.changes(from, changesPerPage, options);
    if (changes.some(movesPartitions)) return undefined;
    for (const change of changes) {
      for await (const address of blocksOf(storage, change, options)) {
        const lacking = await volumesWithout(storage, volumes, address, options);
        if (lacking === undefined) return undefined;
        if (lacking.length > 0) missing.set(`${address.classId} ${address.name}`, { ...address, volumes: lacking });
      }
    }
    const last = changes.at(-1);
    if (last === undefined) return [...missing.values()];
    from = last.revision;
  }
}

/**
 * Finds the copies that are missing from `volumes`, among all blocks on any volume, and then the blocks that no volume
 * has. Moving partitions of copies are skipped, because the repair job handles them. Those of a code are not, because
 * `status` counts each of their fragments unless the queue says that it is missing.
 */
export async function* findMissing(
  storage: Storage,
  volumes: ReadonlySet<VolumeId>,
  options: CallOptions,
): AsyncGenerator<RepairEntry> {
  const { inventory, layouts, registry } = storage.repair;
  // A slot that is being rebuilt does not count in `status` anyway, and all its blocks would flood the queue.
  const isCompared = ({ holders, earlier }: WantedSlot) =>
    holders.some((id) => volumes.has(id)) && earlier.every((id) => id !== undefined && registry.isAvailable(id));
  for await (const { address, stored } of inventory.scan({ from: 0, to: partitionCount }, options)) {
    const layout = await layouts.find(address.classId, options);
    if (layout === undefined || (layout.coded === undefined && layout.moving.has(partitionOf(address.name)))) continue;
    const isEmpty = (slot: WantedSlot) =>
      !stored.some((each) => each.address.fragment === slot.address.fragment && slot.holders.includes(each.volume));
    const empty = wanted(layout, address.name).filter((slot) => isCompared(slot) && isEmpty(slot));
    const lacking = lackingVolumes(empty, stored);
    // A block with too few fragments is garbage, unless `findLost` finds a reference to it.
    if (lacking.length > 0 && areEnough(stored)) yield { ...address, volumes: lacking };
  }
  yield* findLost(storage, options);
}

/**
 * Finds the blocks that objects and parts refer to and that have no copy or too few fragments. Reads the whole catalog.
 */
export async function* findLost(storage: Storage, options: CallOptions): AsyncGenerator<RepairEntry> {
  const { kv, layouts } = storage.repair;
  const lostOf = async function* (content: Content): AsyncGenerator<RepairEntry> {
    for await (const address of blocksIn(storage, content, options)) {
      const layout = await layouts.current(address.classId, options);
      if (!(await isStored(storage, layout, address, options)))
        yield { ...address, volumes: copysetOf(layout, address.name) };
    }
  };
  for await (const { record } of scanRecords(kv, partCodec, allParts, options)) yield* lostOf(record);
  for await (const { record } of scanRecords(kv, versionCodec, allVersions, options)) yield* lostOf(record);
}

function movesPartitions({ puts }: Change): boolean {
  return puts.some(({ key }) => isOf('layout', key));
}

/**
 * Returns the blocks whose repair this commit completes. A repair ends by deleting its record, and from then on the
 * catalog relies on the new copies.
 */
function repairedBlocks({ deletes }: Change): BlockAddress[] {
  return deletes.filter((key) => isOf('repair', key)).map((key) => ({ ...blockOfRepairKey(key), fragment: 0 }));
}

function isOf(kind: RecordKind, key: Uint8Array): boolean {
  return key[0] === keyPrefixes[kind].charCodeAt(0);
}

async function* blocksOf(storage: Storage, change: Change, options: CallOptions): AsyncGenerator<BlockAddress> {
  yield* repairedBlocks(change);
  for (const content of contentsOf(change)) yield* blocksIn(storage, content, options);
}

/**
 * The blocks of an object or part. If a manifest cannot be read, the manifest's own block is returned, but not the
 * blocks that it lists.
 */
export async function* blocksIn(
  storage: Storage,
  content: Content,
  options: CallOptions,
): AsyncGenerator<BlockAddress> {
  const { classId } = content;
  const manifests: BlockAddress[] = [];
  const onManifest = ({ name }: Pick<BlockAddress, 'name'>) => manifests.push({ name, classId, fragment: 0 });
  try {
    for await (const { ref } of walkContent(storage.context.blocks, content, { ...options, onManifest }))
      yield { name: ref.name, classId, fragment: 0 };
  } catch (error) {
    if (!isCopysetError(error, 'block.unavailable')) throw error;
  }
  yield* manifests;
}

/** Returns those of `volumes` that should have the block but do not, or undefined if its copyset cannot restore it. */
async function volumesWithout(
  { repair: { layouts, registry } }: Storage,
  volumes: ReadonlySet<VolumeId>,
  address: BlockAddress,
  options: CallOptions,
): Promise<VolumeId[] | undefined> {
  const layout = await layouts.current(address.classId, options);
  const slots = wanted(layout, address.name);
  const isFilled = async ({ volume: id, address: own }: WantedSlot) => {
    if (id === undefined) return false;
    const volume = volumes.has(id) || !registry.isOffline(id) ? registry.volume(id) : undefined;
    return volume && hasCopy(volume, own, options);
  };
  const checked = slots.filter(({ volume }) => volume !== undefined && volumes.has(volume));
  const isThere = await Promise.all(checked.map(isFilled));
  const lacking = checked.filter((_, at) => isThere[at] === false);
  if (lacking.length === 0) return [];
  const isElsewhere = await Promise.all(slots.filter((slot) => !lacking.includes(slot)).map(isFilled));
  if (isElsewhere.filter((there) => there !== false).length < slotsNeeded(address.classId)) return undefined;
  return lacking.flatMap(({ volume }) => volume ?? []);
}
