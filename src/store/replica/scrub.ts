/**
 * Finds damage before the last good copy is lost.
 *
 * 1. Every copy on a volume is read and verified. Bad copies go to the repair queue.
 * 2. The volumes' block lists are compared with the layout to find missing copies. The caller decides which of these
 *    copies are still needed.
 * 3. A copy outside the block's copyset is deleted once all copies inside the copyset have been verified.
 *
 * Two nodes with different layouts may each want to delete the copies that the other one relies on. So a node first
 * takes its delete tokens, and then calls `stat` with `keep` on the copies that it relies on. That makes their volumes
 * reject deletes with older tokens, so the two nodes cannot both succeed.
 */

import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../base/block-address.ts';
import { type BlockName, partitionCount, partitionOf } from '../../base/block-name.ts';
import type { Clock } from '../../base/clock.ts';
import { isMisdated } from '../../base/clock.ts';
import { type CopysetError, isCopysetError, toCopysetError } from '../../base/errors.ts';
import type { VolumeId } from '../../base/ids.ts';
import { enqueueRepairs, type RepairEntry } from '../catalog/repair-queue.ts';
import { copysetOf, holdersOf } from '../layout/layout.ts';
import { readWholeBlock } from '../volume/read-block.ts';
import type { BlockStat, Volume } from '../volume/volume.ts';
import type { InventoryItem } from './inventory.ts';
import type { MoveContext } from './move-partitions.ts';
import { cannotRepairNow, type OnUnit, repairBlock } from './repair-block.ts';
import { withVolumeTimeout } from './volume-registry.ts';

export type ScrubContext = MoveContext & {
  readonly clock: Clock;
  /** Copies outside the layout are kept until they are this old, because a request may still use them. */
  readonly graceMs: number;
};

export type ScrubFinding = { readonly volume: VolumeId; readonly name: BlockName; readonly problem: string };

export type VolumeReport = {
  readonly findings: readonly ScrubFinding[];
  /** Why the scrub stopped early, or undefined if it verified everything. */
  readonly cutShort: string | undefined;
};

const pageSize = 256;

/** Reads and verifies every copy on one volume, while the volume is available. */
export async function scrubVolume(
  context: ScrubContext,
  volume: Volume,
  onUnit: OnUnit,
  options: CallOptions = {},
): Promise<VolumeReport> {
  const findings: ScrubFinding[] = [];
  try {
    for await (const stat of listCopies(context, volume, options)) {
      const problem = await verifyCopy(context, { volume, stat }, options);
      if (problem !== undefined)
        findings.push({ volume: volume.id, name: stat.address.name, problem: problem.message });
      if (problem !== undefined && problem.code !== 'format.unknown_version')
        await enqueueRepairs(context.kv, [{ ...stat.address, volumes: [volume.id] }], context.clock.wallMs(), options);
      await onUnit({ bytes: stat.storedBytes, ok: problem === undefined });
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
function isVolumeUnavailable(error: CopysetError): boolean {
  return isCopysetError(error, 'timeout', 'volume.gone', 'closed', 'node.unreachable');
}

async function* listCopies({ clock }: ScrubContext, volume: Volume, options: CallOptions): AsyncGenerator<BlockStat> {
  for (let after: BlockAddress | undefined; ; ) {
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

type Copy = { readonly volume: Volume; readonly stat: BlockStat };

async function verifyCopy(
  { clock }: ScrubContext,
  { volume, stat }: Copy,
  options: CallOptions,
): Promise<CopysetError | undefined> {
  const { address } = stat;
  try {
    await withVolumeTimeout(clock, options, (call) => readWholeBlock(volume, address, call));
    return undefined;
  } catch (thrown) {
    const error = toCopysetError(thrown);
    if (error.code === 'request.aborted' || isVolumeUnavailable(error)) throw error;
    if (error.code !== 'block.missing') return error;
    // The block may have been deleted after it was listed.
    const now = await withVolumeTimeout(clock, options, (call) => volume.stat(address, call));
    return now === undefined ? undefined : error;
  }
}

/** Compares the lists of the volumes with the layout and returns the missing copies. Ignores moving partitions. */
export async function compareWithLayout(context: ScrubContext, options: CallOptions = {}): Promise<RepairEntry[]> {
  const missing: RepairEntry[] = [];
  for await (const item of context.inventory.scan({ from: 0, to: partitionCount }, options)) {
    const layout = await context.layouts.current(item.address.classId, options);
    if (layout.moving.has(partitionOf(item.address.name))) continue;
    const copyset = copysetOf(layout, item.address.name);
    const lacking = copyset.filter((id) => !item.holders.includes(id) && !context.registry.isOffline(id));
    const extra = item.holders.filter((id) => !copyset.includes(id));
    if (lacking.length > 0) missing.push({ ...item.address, volumes: lacking });
    else if (extra.length > 0) await removeExtras(context, { item, extra }, options);
  }
  return missing;
}

/**
 * Deletes the copies that have moved away from a volume whose space is needed, without waiting for a scrub or for the
 * grace period. A request that still looks for such a copy finds the block in its new copyset.
 */
export async function removeMovedCopies(
  context: ScrubContext,
  volume: Volume,
  options: CallOptions = {},
): Promise<void> {
  const hurried = { ...context, graceMs: Number.NEGATIVE_INFINITY };
  for await (const item of context.inventory.scanOf([volume], { from: 0, to: partitionCount }, options)) {
    const layout = await context.layouts.current(item.address.classId, options);
    if (holdersOf(layout, item.address.name).includes(volume.id)) continue;
    await removeExtras(hurried, { item, extra: [volume.id] }, options);
  }
}

async function removeExtras(
  context: ScrubContext,
  { item, extra }: { item: InventoryItem; extra: readonly VolumeId[] },
  options: CallOptions,
): Promise<void> {
  const { clock, registry } = context;
  if (clock.wallMs() - item.newestWriteMs < context.graceMs && !isMisdated(item.newestWriteMs, clock)) return;
  const { address } = item;
  try {
    const volumes = extra.map((id) => registry.volume(id)).filter((volume) => volume !== undefined);
    const tokens = await Promise.all(
      volumes.map(async (volume) => {
        const token = await withVolumeTimeout(clock, options, (call) => volume.deleteToken(call));
        return { volume, token };
      }),
    );
    const layout = await context.layouts.refresh(address.classId, options);
    const copyset = copysetOf(layout, address.name);
    if (layout.moving.has(partitionOf(address.name)) || extra.some((id) => copyset.includes(id))) return;
    const { unrepaired } = await repairBlock(context, address, { ...options, verify: true });
    if (unrepaired.length > 0 || copyset.length === 0) return;
    for (const id of copyset) {
      const keep = async (call: CallOptions) => registry.volume(id)?.stat(address, { ...call, keep: true });
      if ((await withVolumeTimeout(clock, options, keep)) === undefined) return;
    }
    for (const { volume, token } of tokens)
      await withVolumeTimeout(clock, options, (call) => volume.delete(address, { ...call, token }));
  } catch (error) {
    // After a temporary failure, the next scrub tries again to remove the extra copies.
    if (!cannotRepairNow(error) && !isCopysetError(error, 'volume.gone', 'volume.retired', 'disk.io', 'busy'))
      throw error;
  }
}
