/** Reads what is left of a damaged copy or fragment. The caller must verify whatever it makes of these bytes. */
import type { CallOptions } from '../../base/async/abort.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { isCopysetError } from '../../base/errors.ts';
import { digestBytes } from '../../base/hash/hash.ts';
import { moveOut } from '../../base/memory/block-memory.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import {
  chunkBytes,
  chunksMatch,
  decodeHeader,
  isProven,
  payloadSpan,
  type StoredRange,
  storedBytesOf,
  storedHeaderBytes,
  tableBytesOf,
} from './stored-form.ts';
import type { Volume } from './volume.ts';

/** A chunk that is not verified may still be right, because the damage may be in its checksum. */
export type Chunk = { readonly bytes: Uint8Array; readonly isVerified: boolean };

export type Remains = {
  readonly payloadBytes: number;
  /** The size of the whole block, if this is a fragment with an intact header. */
  readonly blockBytes: number | undefined;
  /** A chunk is undefined if it is unreadable, or known to be wrong. */
  readonly chunks: readonly (Chunk | undefined)[];
};

export function chunkOf(payload: Uint8Array, number: number): Uint8Array {
  return payload.subarray(number * chunkBytes, (number + 1) * chunkBytes);
}

export async function readRemains(volume: Volume, address: BlockAddress, call: CallOptions): Promise<Remains> {
  const read = (range: StoredRange) =>
    volume.read(address, range, call).then(moveOut, (error: unknown) => {
      if (isCopysetError(error, 'block.damaged', 'disk.io')) return undefined;
      throw error;
    });
  const header = (await read({ from: 0, to: storedHeaderBytes })) ?? emptyBytes;
  const decoded = decodeHeader(header);
  const payloadBytes = decoded?.payloadBytes ?? payloadBytesOf((await volume.stat(address, call))?.storedBytes ?? 0);
  const end = (await read({ from: storedHeaderBytes + payloadBytes, to: storedBytesOf(payloadBytes) })) ?? emptyBytes;
  const table = end.subarray(0, tableBytesOf(payloadBytes));
  const isTableRight = isProven({ header, table }, end.subarray(-digestBytes), address.name);
  const payload = await read(payloadSpan({ from: 0, to: payloadBytes }));
  const chunks: (Chunk | undefined)[] = [];
  for (let from = 0; from < payloadBytes; from += chunkBytes) {
    const to = Math.min(payloadBytes, from + chunkBytes);
    // One unreadable sector fails the read of the whole payload.
    const bytes = payload?.subarray(from, to) ?? (await read(payloadSpan({ from, to }))) ?? emptyBytes;
    const isVerified = chunksMatch(bytes, table.subarray(tableBytesOf(from), tableBytesOf(to)));
    const mayBeRight = bytes.byteLength === to - from && (isVerified || !isTableRight);
    chunks.push(mayBeRight ? { bytes, isVerified } : undefined);
  }
  return { payloadBytes, blockBytes: decoded?.blockBytes, chunks };
}

/** The inverse of `storedBytesOf`. */
function payloadBytesOf(storedBytes: number): number {
  const withTable = Math.max(0, storedBytes - storedBytesOf(0));
  const checksumBytes = tableBytesOf(chunkBytes);
  return Math.max(0, withTable - checksumBytes * Math.ceil(withTable / (chunkBytes + checksumBytes)));
}
