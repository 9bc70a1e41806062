/**
 * A read verifies checksums, but a fragment can be wrong although its checksums are valid. Repair can correct that as
 * long as the block's name is known. Code that stores the bytes anew must therefore compare them with the name.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { acquireMemory } from '../../../base/async/transfer-permits.ts';
import { CopysetError } from '../../../base/errors.ts';
import { give } from '../../../base/memory/block-memory.ts';
import { hasName } from '../../../contracts/storage/block-name.ts';
import { enqueueRepairs } from '../../catalog/repair-queue.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import type { ObjectContext } from '../context.ts';

/** Unless the bytes hash to the block's name, queues the block for repair and rejects with `block.unavailable`. */
export async function checkName(
  { kv, stamps }: Pick<ObjectContext, 'kv' | 'stamps'>,
  { name, classId }: BlockLocation,
  bytes: Uint8Array,
  options: CallOptions,
): Promise<void> {
  if (hasName([bytes], name)) return;
  await enqueueRepairs(kv, [{ name, classId, volumes: [] }], stamps.nowMs(), options);
  throw new CopysetError('block.unavailable', `block ${name} does not match its hash; try again after its repair`);
}

/** Works like `checkName`, for a caller that is about to store ranges of the block under other names. */
export async function checkBlock(
  context: ObjectContext,
  block: BlockLocation & { readonly bytes: number },
  { signal }: CallOptions,
): Promise<void> {
  using _ = await acquireMemory(context, block.bytes, { signal, waitsFor: 'disks', isFirst: false });
  // A read without a range would leave out a wrong fragment that the caller's reads then get.
  const range = { from: 0, to: block.bytes, of: block.bytes };
  const bytes = await context.blocks.read(block, { signal, range, skipsTiers: true });
  await checkName(context, block, bytes, { signal });
  give(bytes);
}
