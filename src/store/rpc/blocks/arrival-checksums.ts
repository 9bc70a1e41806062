/**
 * The checksums that a data thread has computed while a message arrived. They belong to the very view that the caller
 * or the handler gets, so they pass through all wrappers of a volume, and no copy or later use of the memory has them.
 */
import type { BlockName } from '../../../contracts/storage/block-name.ts';

export type Arrival = { readonly checksums: readonly number[]; readonly name?: BlockName | undefined };
type Computed = Arrival & { readonly chunksFrom: number | undefined };

const computed = new WeakMap<Uint8Array, Computed>();
const none: Arrival = { checksums: [] };

export function noteArrivalChecksums(message: Uint8Array, found: Computed): void {
  computed.set(message, found);
}

/**
 * Returns the CRC-32 of each whole chunk from this offset on, and the name if the call has asked for it. It does so
 * only once, so that a later check of the same message reads the bytes again.
 */
export function takeArrival(message: Uint8Array, chunksFrom: number): Arrival {
  const found = computed.get(message);
  computed.delete(message);
  return found?.chunksFrom === chunksFrom ? found : none;
}
