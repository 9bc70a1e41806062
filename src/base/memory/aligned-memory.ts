/**
 * Page-aligned memory for direct I/O. A block can be written without copying if it starts at the same offset within a
 * page in memory as it will in the file.
 */
import { libc, pageBytes } from '../os/libc.ts';

/**
 * The offset within a page at which a block should start in memory. It leaves room for the headers that precede the
 * block in a segment (see volume/segment/format.ts).
 */
export const blockPageOffset = 192;

/** Allocates memory that other threads can use. It is page-aligned, provided that its address can be determined. */
export function allocateAlignedShared(bytes: number): Uint8Array<SharedArrayBuffer> {
  const buffer = new SharedArrayBuffer(bytes + pageBytes);
  const offset = pageOffsetOf(new Uint8Array(buffer)) ?? 0;
  return new Uint8Array(buffer, (pageBytes - offset) % pageBytes, bytes);
}

/** Offset of the first byte in its memory page; undefined if the address cannot be read. */
export function pageOffsetOf(bytes: Uint8Array): number | undefined {
  if (libc === undefined) return undefined;
  return libc.addressOf(bytes) % pageBytes;
}
