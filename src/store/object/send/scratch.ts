/**
 * The small buffers through which a thread sends. A socket never gets any other reusable memory, so a write that
 * outlasts its request cannot keep a block in use. Such a buffer is simply not released, and is garbage afterwards.
 */

import { alignUp } from '../../../base/bytes.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import { freeMemory, poison } from '../../../base/memory/block-memory.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { KiB } from '../../../base/units.ts';

const stepBytes = 64 * KiB;
/** A download takes its next buffer right after it has released one, so few are ever free. */
const maxFreeOfSize = 8;
const freeBySize = perThread(() => new Map<number, Uint8Array[]>());

/** The buffer may still contain the bytes of its last use. */
export function takeScratch(bytes: number): PooledBuffer {
  const size = alignUp(bytes, bytes < stepBytes ? stepBytes / 4 : stepBytes);
  const free = freeBySize().getOrInsertComputed(size, () => []);
  const memory = free.pop() ?? new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
  let isReleased = false;
  const release = () => {
    if (isReleased) return;
    isReleased = true;
    poison(memory);
    if (free.length < maxFreeOfSize) free.push(memory);
    else freeMemory(memory.buffer);
  };
  return { bytes: memory.subarray(0, bytes), release };
}
