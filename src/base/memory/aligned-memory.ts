/**
 * Aligned memory for direct I/O. A block can be written without copying if it starts at the same offset within a page
 * in memory as it will in the file. Here, a page is a unit of `directAlignBytes`, whatever size the kernel's pages
 * have.
 */
import { findLibc, machinePageBytes } from '../os/libc.ts';
import { MiB } from '../units.ts';

/**
 * Direct reads and writes need memory addresses, positions and lengths that are multiples of this. It decides where
 * frames begin in a segment, so it is the same on every machine. A disk with larger sectors gets buffered I/O.
 */
export const directAlignBytes = 4096;

/**
 * The offset within a page at which a block should start in memory. It leaves room for the headers that precede the
 * block in a segment (see volume/segment/format.ts).
 */
export const blockPageOffset = 192;

const hugePageBytes = 2 * MiB;
/** A buffer with huge pages adds two mappings, and Linux allows a process only 65,530 by default. */
const maxHugeBuffers = 4096;
const huge = { buffers: new WeakSet<Uint8Array>(), count: 0 };

/**
 * Allocates memory that other threads can use. It begins at a page of the kernel, if its address is known. A large
 * buffer gets huge pages, which the kernel provides and hands to a disk much faster. None extends beyond the buffer.
 */
export function allocateAlignedShared(bytes: number): Uint8Array<SharedArrayBuffer> {
  const libc = findLibc();
  const isHuge = libc !== undefined && bytes >= hugePageBytes && huge.count < maxHugeBuffers;
  const unitBytes = isHuge ? hugePageBytes : machinePageBytes();
  const room = new Uint8Array(new SharedArrayBuffer(bytes + unitBytes));
  const offset = (libc?.addressOf(room) ?? 0) % unitBytes;
  const pages = new Uint8Array(room.buffer, (unitBytes - offset) % unitBytes, bytes);
  if (!isHuge) return pages;
  // The allocator may have handed out pages that were used before, and no budget counts those around the buffer.
  libc?.discard(room);
  huge.buffers.add(pages);
  huge.count += 1;
  restoreHugePages(pages);
  return pages;
}

/**
 * Returns all but the first `keptBytes` of a result of `allocateAlignedShared` to the kernel. It then has only small
 * pages, because a slow client would otherwise hold a huge one for its few bytes.
 */
export function discardEnd(pages: Uint8Array, keptBytes: number): void {
  const libc = findLibc();
  const end = pages.subarray(keptBytes);
  if (huge.buffers.has(pages)) {
    libc?.allowHugePages(pages, false);
    libc?.splitHugePages(end);
  }
  libc?.discard(end);
}

/** Call this before a buffer is used at its full size again after `discardEnd`. */
export function restoreHugePages(pages: Uint8Array): void {
  if (huge.buffers.has(pages)) findLibc()?.allowHugePages(pages, true);
}

/** Offset of the first byte in its unit of `directAlignBytes`; undefined if the address cannot be read. */
export function pageOffsetOf(bytes: Uint8Array): number | undefined {
  const libc = findLibc();
  if (libc === undefined) return undefined;
  return libc.addressOf(bytes) % directAlignBytes;
}
