/** A failed compaction or merge is retried, and then finds the same bad frames again. */

import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { type BlockAddress, decodeAddress } from '../../../contracts/storage/block-address.ts';
import type { Frame } from './format.ts';

const maxRememberedFrames = 16_384;

/**
 * Returns a function that reports each bad frame once, because a report starts a scrub and counts as a disk error. A
 * frame keeps its sequence number when it is moved. A repaired block has a new one, so new damage to it is reported.
 */
export function reportOnce(onDamage: (address: BlockAddress) => void): (frame: Frame) => void {
  const reported = new BoundedMap<number, true>(maxRememberedFrames);
  return ({ sequence, address }) => {
    if (!reported.has(sequence)) onDamage(decodeAddress(address));
    reported.set(sequence, true);
  };
}
