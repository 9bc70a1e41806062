/** Encodes a block and sends all its fragments at once. core/write-set.ts decides when the block is durable. */
import { blockPageOffset, pageOffsetOf } from '../../../base/aligned-memory.ts';
import { assert } from '../../../base/assert.ts';
import type { BlockMemory } from '../../../base/block-memory.ts';
import { pageBytes } from '../../../base/libc.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import { chunkBytes, type SealedBlock } from '../../volume/stored-form.ts';
import type { PutOptions } from '../../volume/volume.ts';
import type { WrittenBlock } from '../block-store.ts';
import { wanted } from '../core/wanted.ts';
import { type WriteContext, writeCopies } from '../write-copies.ts';
import { encodeBlock } from './codec.ts';
import type { CodingState } from './coding-state.ts';
import { codeOf, parityBytes } from './fragments.ts';

/** Works as `BlockStore.write` describes. */
export async function writeCoded(
  { write, coding }: { readonly write: WriteContext; readonly coding: CodingState },
  layout: ClassLayout,
  block: SealedBlock,
  options: PutOptions & { readonly quorum: number },
): Promise<WrittenBlock> {
  const { name, classId } = block.address;
  const { signal } = options;
  const code = codeOf(classId);
  const allParityBytes = code.parity * parityBytes(code, block.payloadBytes);
  // The permit ends with this call. A put that is still running then counts in the backlog of its volume.
  using _ = await coding.writePool.acquire(allParityBytes, { signal });
  const allocate = (bytes: number) => parityBuffer(coding.buffers, bytes);
  const fragments = await encodeBlock(code, block.address, block.payload, { signal, allocate, table: block.table });
  const slots = wanted(layout, name).map(({ volume }) => volume);
  const copyset = slots.filter((id) => id !== undefined);
  assert(new Set(copyset).size === copyset.length, 'no volume has two slots of one copyset');
  const { outcome, buffersReleased } = writeCopies(write, block, {
    ...options,
    targets: copyset,
    coded: {
      code,
      fragmentFor: (id) => fragments[slots.indexOf(id)] as SealedBlock,
      heldBytes: block.payloadBytes + allParityBytes,
    },
  });
  const reuseParity = () => {
    for (const { payload } of fragments.slice(code.data)) coding.buffers.give(payload[0] as Uint8Array);
  };
  void buffersReleased.then((areReleased) => areReleased && reuseParity());
  return { ...(await outcome), ref: { name, bytes: block.payloadBytes }, classId, copyset, slots, buffersReleased };
}

/** Large parity begins at the place within a page from which a volume can write it without copying it. */
function parityBuffer(buffers: BlockMemory, bytes: number): Uint8Array {
  if (bytes < chunkBytes) return Buffer.allocUnsafe(bytes);
  const buffer = buffers.take(bytes + pageBytes);
  const start = (pageBytes + blockPageOffset - (pageOffsetOf(buffer) ?? 0)) % pageBytes;
  return buffer.subarray(start, start + bytes);
}
