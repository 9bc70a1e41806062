/** Encodes a block and sends all its fragments at once. core/write-set.ts decides when the block is durable. */

import { assert } from '../../../base/assert.ts';
import { blockPageOffset } from '../../../base/memory/aligned-memory.ts';
import { giveAtEnd } from '../../../base/memory/block-memory.ts';
import { hasName } from '../../../contracts/storage/block-name.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import type { SealedBlock } from '../../volume/stored-form.ts';
import type { PutOptions } from '../../volume/volume.ts';
import type { BlockToWrite, WrittenBlock } from '../block-store.ts';
import { wanted } from '../core/wanted.ts';
import { type WriteContext, writeCopies } from '../write-copies.ts';
import type { CodingState } from './coding-state.ts';
import { codeOf, parityBytes } from './fragments.ts';
import { runInSlices } from './kernel.ts';
import { computeParity, parityMemoryBytes, sealFragments } from './parity.ts';

/** Works as `BlockStore.write` describes. */
export async function writeCoded(
  { write, coding }: { readonly write: WriteContext; readonly coding: CodingState },
  layout: ClassLayout,
  block: BlockToWrite,
  options: PutOptions & { readonly quorum: number },
): Promise<WrittenBlock> {
  const { name, classId } = block.address;
  const { signal } = options;
  const code = codeOf(classId);
  const allParityBytes = code.parity * parityBytes(code, block.payloadBytes);
  const memory =
    block.parity?.memory ??
    coding.buffers.take(parityMemoryBytes(classId, block.payloadBytes), { leadBytes: blockPageOffset });
  using _memory = giveAtEnd(block.parity === undefined ? [memory] : []);
  const tables = block.parity?.tables ?? (await runInSlices(computeParity(classId, block, memory), { signal }));
  const fragments = sealFragments(block.address, block.payload, { memory, tables });
  const slots = wanted(layout, name).map(({ volume }) => volume);
  const copyset = slots.filter((id) => id !== undefined);
  assert(new Set(copyset).size === copyset.length, 'no volume has two slots of one copyset');
  let matchesName: boolean | undefined;
  const outcome = await writeCopies(write, block, {
    ...options,
    targets: copyset,
    coded: {
      code,
      fragmentFor: (id) => fragments[slots.indexOf(id)] as SealedBlock,
      heldBytes: block.payloadBytes + allParityBytes,
      matchesName: () => (matchesName ??= hasName(block.payload, name)),
    },
  });
  return { ...outcome, ref: { name, bytes: block.payloadBytes }, classId, copyset, slots };
}
