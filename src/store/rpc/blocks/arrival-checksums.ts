/**
 * The checksums that a data thread has computed while a message arrived. They belong to the very view that the caller
 * or the handler gets, so they pass through all wrappers of a volume, and no copy or later use of the memory has them.
 */

type Computed = { readonly chunksFrom: number | undefined; readonly checksums: readonly number[] };

const computed = new WeakMap<Uint8Array, Computed>();
const none: readonly number[] = [];

export function noteArrivalChecksums(message: Uint8Array, found: Computed): void {
  computed.set(message, found);
}

/**
 * Returns the CRC-32 of each whole chunk from this offset on, or none. It does so only once, so that a later check of
 * the same message reads the bytes again.
 */
export function takeArrivalChecksums(message: Uint8Array, chunksFrom: number): readonly number[] {
  const found = computed.get(message);
  computed.delete(message);
  return found?.chunksFrom === chunksFrom ? found.checksums : none;
}
