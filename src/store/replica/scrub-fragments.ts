/**
 * Finds fragments that are wrong although their checksums are valid, as bad memory can cause. Only the full check sees
 * them, and it reads the whole block over the network. So each scrub of a volume gives it to another 64th of the blocks
 * whose first fragment the volume has.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { enqueueRepairs } from '../catalog/repair-queue.ts';
import type { ClassLayout } from '../layout/layout.ts';
import { checkCodedBlock } from './coded/check-block.ts';
import type { StoredAt } from './core/listed-block.ts';
import { wanted } from './core/wanted.ts';
import { cannotRepairNow } from './repair-block.ts';
import type { RepairQueueContext } from './repair-queued.ts';

/** Either all blocks, or the share that follows this number of finished scrubs. */
export type FullCheckShare = 'all' | number;

export const scrubsPerFullCheck = 64;

/** Whether the scrub that has come to this fragment gives its block the full check. */
export function isDueForFullCheck(
  { registry }: RepairQueueContext,
  layout: ClassLayout,
  { volume, address }: StoredAt,
  share: FullCheckShare | undefined,
): boolean {
  if (layout.coded === undefined || share === undefined) return false;
  // Byte 10 of the name is independent of the partition and of the order of the fragments.
  const dueShare = Number.parseInt(address.name.slice(20, 22), 16) % scrubsPerFullCheck;
  if (share !== 'all' && share % scrubsPerFullCheck !== dueShare) return false;
  // The fragment of a moving slot may be nowhere yet, so the first slot that is settled and available stands in.
  const first = wanted(layout, address.name).find(
    (slot) => slot.earlier.length === 0 && slot.volume !== undefined && registry.isAvailable(slot.volume),
  );
  return first === undefined || (first.volume === volume && first.address.fragment === address.fragment);
}

/** Runs the full check, and returns the volumes whose fragment was wrong. It queues what it cannot repair now. */
export async function replaceWrongFragments(
  context: RepairQueueContext,
  block: BlockAddress,
  call: CallOptions,
): Promise<readonly VolumeId[]> {
  const enqueue = (volumes: readonly VolumeId[]) =>
    enqueueRepairs(context.kv, [{ ...block, volumes }], context.read.clock.wallMs(), call);
  try {
    const { wrong, unrepaired, unchecked } = await checkCodedBlock(context, block, call);
    const lacking = unrepaired.filter((id) => !unchecked.includes(id));
    if (lacking.length > 0) await enqueue(lacking);
    return wrong;
  } catch (error) {
    if (!cannotRepairNow(error)) throw error;
    await enqueue([]);
    return [];
  }
}
