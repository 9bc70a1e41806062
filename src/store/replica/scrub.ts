/**
 * Finds damage before the last good copy is lost.
 *
 * 1. Every copy on a volume is read and verified. Bad copies go to the repair queue. A fragment cannot be
 *    compared with the block's name alone, so some coded blocks also get the full check (scrub-fragments.ts).
 * 2. The holders of each partition are compared with the layout to find missing copies (compare-partitions.ts).
 * 3. Each owner lists its own volumes, to find copies outside the block's copyset. Such a copy is deleted once all
 *    copies inside the copyset have been verified. The same goes for a fragment outside its slot, but not while the
 *    copyset has a hole.
 *
 * Two nodes with different layouts may each want to delete the copies that the other one relies on. So a node first
 * takes its delete tokens, and then calls `stat` with `keep` on the copies that it relies on. That makes their volumes
 * reject deletes with older tokens, so the two nodes cannot both succeed.
 */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { isMisdated } from '../../base/clock.ts';
import { type CopysetError, isCopysetError, toCopysetError } from '../../base/errors.ts';
import { give } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { type BlockName, partitionCount, partitionOf } from '../../contracts/storage/block-name.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { enqueueRepairs } from '../catalog/repair-queue.ts';
import { type ClassLayout, copysetOf } from '../layout/layout.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import type { BlockStat, Volume } from '../volume/volume.ts';
import { extrasOf, type StoredAt } from './core/listed-block.ts';
import { wanted } from './core/wanted.ts';
import type { InventoryItem } from './inventory.ts';
import type { MoveContext } from './move-partitions.ts';
import type { QueueSummary } from './queue-summary.ts';
import { cannotRepairNow, repairBlock } from './repair-block.ts';
import { type FullCheckShare, isDueForFullCheck, replaceWrongFragments } from './scrub-fragments.ts';
import { withVolumeTimeout } from './volume-registry.ts';

export type ScrubContext = MoveContext & {
  readonly clock: Clock;
  readonly queue: QueueSummary;
  /** Copies outside the layout are kept until all copies are this old, because a request may still use them. */
  readonly graceMs: number;
};

export type ScrubFinding = { readonly volume: VolumeId; readonly name: BlockName; readonly problem: string };

export type VolumeReport = {
  readonly findings: readonly ScrubFinding[];
  /** Why the scrub stopped early, or undefined if it verified everything. */
  readonly cutShort: string | undefined;
};

type VolumeScrub = CallOptions & {
  readonly fullCheck?: FullCheckShare;
  /** The scrub begins behind this copy. */
  readonly after?: BlockAddress | undefined;
  /** The last attempt ended at the first copy. If its read times out now, it counts as bad, and the scrub moves on. */
  readonly isRetry?: boolean | undefined;
};

const pageSize = 256;
/** Further bad copies are queued for repair, but are not in the report. */
const maxFindings = 20_000;

/** Reads and verifies every copy on one volume, while the volume is available. */
export async function scrubVolume(
  context: ScrubContext,
  volume: Volume,
  onCopy: (copy: BlockStat) => Promise<void>,
  { fullCheck, after, isRetry = false, ...options }: VolumeScrub = {},
): Promise<VolumeReport> {
  const findings: ScrubFinding[] = [];
  let isSuspect = isRetry;
  try {
    for await (const stat of listCopies(context, volume, after, options)) {
      const layout = await context.layouts.find(stat.address.classId, options);
      if (layout === undefined) continue;
      const problem = await verifyCopy(context, { volume, stat, isSuspect }, options);
      isSuspect = false;
      if (problem !== undefined)
        findings.push({ volume: volume.id, name: stat.address.name, problem: problem.message });
      if (problem !== undefined && problem.code !== 'format.unknown_version')
        await enqueueRepairs(context.kv, [{ ...stat.address, volumes: [volume.id] }], context.clock.wallMs(), options);
      const here = { volume: volume.id, address: stat.address };
      if (problem === undefined && isDueForFullCheck(context, layout, here, fullCheck))
        for (const id of await replaceWrongFragments(context, stat.address, options))
          findings.push({ volume: id, name: stat.address.name, problem: 'the fragment does not match its block' });
      findings.splice(maxFindings);
      await onCopy(stat);
    }
    return { findings, cutShort: undefined };
  } catch (thrown) {
    throwIfAborted(options.signal);
    const error = toCopysetError(thrown);
    if (!isVolumeUnavailable(error)) throw error;
    return { findings, cutShort: error.message };
  }
}

/** Whether the error means that the volume is hung, missing or closed. Such an error says nothing about its blocks. */
export function isVolumeUnavailable(error: unknown): boolean {
  return isCopysetError(error, 'timeout', 'volume.gone', 'closed', 'node.unreachable');
}

async function* listCopies(
  { clock }: ScrubContext,
  volume: Volume,
  start: BlockAddress | undefined,
  options: CallOptions,
): AsyncGenerator<BlockStat> {
  for (let after = start; ;) {
    const query = { after, limit: pageSize };
    const page = await withVolumeTimeout(clock, options, (call) => volume.list(query, call));
    for (const stat of page) {
      throwIfAborted(options.signal);
      yield stat;
    }
    if (page.length < pageSize) return;
    after = page.at(-1)?.address;
  }
}

type Copy = { readonly volume: Volume; readonly stat: BlockStat; readonly isSuspect: boolean };

async function verifyCopy(
  { clock }: ScrubContext,
  { volume, stat, isSuspect }: Copy,
  options: CallOptions,
): Promise<CopysetError | undefined> {
  const { address } = stat;
  try {
    give(await withVolumeTimeout(clock, options, (call) => readWholeBlock(volume, address, call)));
    return undefined;
  } catch (thrown) {
    const error = toCopysetError(thrown);
    throwIfAborted(options.signal);
    if (isSuspect && error.code === 'timeout') return error;
    if (error.code === 'request.aborted' || isVolumeUnavailable(error)) throw error;
    if (error.code !== 'block.missing') return error;
    // The block may have been deleted after it was listed.
    const now = await withVolumeTimeout(clock, options, (call) => volume.stat(address, call));
    return now === undefined ? undefined : error;
  }
}

/**
 * Deletes the copies and fragments on the volume that the layout wants elsewhere. It gives up if the volume becomes
 * unavailable.
 */
export async function removeExtraCopies(
  context: ScrubContext,
  volume: Volume,
  options: CallOptions = {},
): Promise<void> {
  try {
    for await (const item of context.inventory.scanOf([volume], { from: 0, to: partitionCount }, options)) {
      const layout = await context.layouts.find(item.address.classId, options);
      if (layout !== undefined) await removeExtras(context, { layout, item }, options);
    }
  } catch (error) {
    throwIfAborted(options.signal);
    if (!isVolumeUnavailable(error)) throw error;
  }
}

/**
 * Deletes the copies that have moved away from a volume whose space is needed, without waiting for the grace period. A
 * request that still looks for such a copy finds the block in its new copyset.
 */
export function removeMovedCopies(context: ScrubContext, volume: Volume, options: CallOptions = {}): Promise<void> {
  return removeExtraCopies({ ...context, graceMs: Number.NEGATIVE_INFINITY }, volume, options);
}

/**
 * What may be deleted if all slots are right. While a slot is a hole, an extra fragment may be the only one of its
 * kind.
 */
function removable(layout: ClassLayout, { address, stored }: Pick<InventoryItem, 'address' | 'stored'>): StoredAt[] {
  const slots = wanted(layout, address.name);
  const isWhole = slots.length > 0 && slots.every(({ volume }) => volume !== undefined);
  return isWhole && !layout.moving.has(partitionOf(address.name)) ? extrasOf(slots, stored) : [];
}

/** Whether the block was written or moved within the grace period. */
async function isInGrace(context: ScrubContext, { layout, item }: ListedBlock, options: CallOptions): Promise<boolean> {
  const { clock, registry, graceMs } = context;
  const isRecent = (atMs: number) => clock.wallMs() - atMs < graceMs && !isMisdated(atMs, clock);
  if (graceMs === Number.NEGATIVE_INFINITY) return false;
  if (isRecent(item.newestWriteMs)) return true;
  const stats = wanted(layout, item.address.name).map(({ volume, address }) =>
    withVolumeTimeout(clock, options, async (call) => volume && registry.volume(volume)?.stat(address, call)),
  );
  return (await Promise.all(stats)).some((stat) => stat !== undefined && isRecent(stat.writtenAtMs));
}

type ListedBlock = { readonly layout: ClassLayout; readonly item: InventoryItem };

async function removeExtras(context: ScrubContext, block: ListedBlock, options: CallOptions): Promise<void> {
  const { clock, registry } = context;
  const { address } = block.item;
  const extra = removable(block.layout, block.item);
  if (extra.length === 0 || !copysetOf(block.layout, address.name).every((id) => registry.isAvailable(id))) return;
  try {
    if (await isInGrace(context, block, options)) return;
    const deletes = await Promise.all(
      extra.map(async (each) => {
        const volume = registry.volume(each.volume);
        if (volume === undefined) return [];
        const token = await withVolumeTimeout(clock, options, (call) => volume.deleteToken(call));
        return [(call: CallOptions) => volume.delete(each.address, { ...call, token })];
      }),
    );
    const layout = await context.layouts.refresh(address.classId, options);
    if (removable(layout, { address, stored: extra }).length < extra.length) return;
    const { unrepaired } = await repairBlock(context, address, { ...options, verify: true });
    if (unrepaired.length > 0) return;
    for (const slot of wanted(layout, address.name)) {
      const volume = slot.volume && registry.volume(slot.volume);
      const keep = async (call: CallOptions) => volume?.stat(slot.address, { ...call, keep: true });
      const kept = await withVolumeTimeout(clock, options, keep);
      if (kept === undefined || kept.isDamaged) return;
    }
    for (const remove of deletes.flat()) await withVolumeTimeout(clock, options, remove);
  } catch (error) {
    // After a temporary failure, the next scrub tries again to remove the extra copies.
    const isTemporary = isVolumeUnavailable(error) || isCopysetError(error, 'volume.retired', 'disk.io', 'busy');
    if (!isTemporary && !cannotRepairNow(error)) throw error;
  }
}
