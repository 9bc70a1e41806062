import type { BlockAddress } from '../../src/contracts/storage/block-address.ts';
import type { Volume } from '../../src/store/volume/volume.ts';

/** Deletes a block with a new token. Returns whether it was deleted. */
export async function deleteBlock(volume: Volume, address: BlockAddress): Promise<boolean> {
  return volume.delete(address, { token: await volume.deleteToken() });
}
