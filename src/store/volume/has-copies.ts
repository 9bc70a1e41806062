/** Asks a volume whether it has copies, without reading them. A copy that is known to be damaged does not count. */
import type { CallOptions } from '../../base/async/abort.ts';
import { mapBounded } from '../../base/async/promises.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import type { Volume } from './volume.ts';

export const maxCopiesPerCall = 500;
const lookUpsAtOnce = 8;

export async function hasCopy(volume: Volume, address: BlockAddress, options: CallOptions): Promise<boolean> {
  if (volume.pageCache?.placeOf(address) !== undefined) return true;
  return await isIntact(volume, address, options);
}

/** Takes up to `maxCopiesPerCall` addresses. Unlike `hasCopy`, it always notices a file that has just vanished. */
export function hasCopies(
  volume: Volume,
  addresses: readonly BlockAddress[],
  options: CallOptions,
): Promise<readonly boolean[]> {
  if (volume.hasCopies !== undefined) return volume.hasCopies(addresses, options);
  return mapBounded(addresses, lookUpsAtOnce, (address) => isIntact(volume, address, options));
}

async function isIntact(volume: Volume, address: BlockAddress, options: CallOptions): Promise<boolean> {
  const stat = await volume.stat(address, options);
  return stat !== undefined && !stat.isDamaged;
}
