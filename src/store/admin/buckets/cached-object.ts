/** Shows, loads, pins and evicts the blocks of an object in the cache tiers, for `copyset warmup`. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { CopysetError, throwIfBug, toCopysetError, toWire } from '../../../base/errors.ts';
import { moveOut } from '../../../base/memory/block-memory.ts';
import type { ObjectPath } from '../../../contracts/admin/contract.ts';
import type { CachedBytes } from '../../../contracts/admin/object-data.ts';
import type { CacheTier } from '../../cache/cache-tier.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import { type PlacedRef, walkContent } from '../../object/content/manifest.ts';
import { findObject } from '../../object/objects.ts';
import type { Storage } from '../../startup/storage.ts';

type CacheAction = 'check' | 'load' | 'pin' | 'evict';

export type CachingDependencies = { readonly storage: Storage; readonly tiers: readonly CacheTier[] };

const actions: readonly string[] = ['check', 'load', 'pin', 'evict'] satisfies CacheAction[];
const bounds = { atOnce: 4, maxBytes: 32 * 2 ** 20, bytesOf: ({ ref }: PlacedRef) => ref.bytes };

/** How much of the object one tier has cached. After a failure, the tier is skipped for the remaining blocks. */
type TierState = { readonly tier: CacheTier; bytes: number; cachedBytes: number; failure?: CopysetError };

/**
 * Applies the action to all tiers, and returns how much of the object each tier then has. If one tier fails, the action
 * continues on the others.
 */
export async function cachedObject(
  { storage: { context }, tiers }: CachingDependencies,
  { bucket, key, action }: ObjectPath & { readonly action: string },
  options: CallOptions = {},
): Promise<readonly CachedBytes[]> {
  if (tiers.length === 0)
    throw new CopysetError('request.invalid', 'the server has no cache tier: see the option cache');
  if (!actions.includes(action)) throw new CopysetError('request.invalid', `action must be ${actions.join(', ')}`);
  const { record } = (await findObject(context, { bucket, key }, options)).version;
  const states = tiers.map((tier): TierState => ({ tier, bytes: 0, cachedBytes: 0 }));
  const change = async ({ ref }: PlacedRef) => {
    const needsData = action === 'pin' || (action === 'load' && (await isMissing(tiers, ref, options)));
    const block = { name: ref.name, classId: record.classId };
    const data = needsData ? moveOut(await context.blocks.read(block, { ...options, skipsTiers: true })) : undefined;
    await Promise.all(states.map((state) => changeBlock(state, { ref, data, action }, options)));
  };
  await eachBounded(walkContent(context, record, options), bounds, change, options);
  return states.map(({ tier, failure, ...sizes }) => {
    return { tier: tier.name, ...sizes, ...(failure && { failure: toWire(failure) }) };
  });
}

async function isMissing(tiers: readonly CacheTier[], ref: BlockRef, options: CallOptions): Promise<boolean> {
  const cached = await Promise.all(tiers.map((tier) => tier.cachedBytes(ref.name, ref.bytes, options)));
  return cached.some((bytes) => bytes < ref.bytes);
}

type BlockChange = { readonly ref: BlockRef; readonly data: Uint8Array | undefined; readonly action: string };

async function changeBlock(state: TierState, { ref, data, action }: BlockChange, options: CallOptions): Promise<void> {
  const { tier } = state;
  const call = { ...options, mustSucceed: true };
  state.bytes += ref.bytes;
  if (state.failure !== undefined) return;
  try {
    if (data !== undefined) await tier.put(ref.name, data, { ...call, isPinned: action === 'pin' });
    if (action === 'evict') await tier.delete(ref.name, { ...call, blockBytes: ref.bytes });
    const cachedBytes = await tier.cachedBytes(ref.name, ref.bytes, call);
    state.cachedBytes += cachedBytes;
  } catch (error) {
    throwIfBug(error);
    state.failure = toCopysetError(error);
  }
}
