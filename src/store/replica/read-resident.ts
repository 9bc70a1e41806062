/** Reads small blocks from the page cache at once. Handing such a read to another thread costs more than the read. */
import { present } from '../../base/assert.ts';
import { KiB } from '../../base/units.ts';
import { isCodedClass } from '../../contracts/storage/erasure-code.ts';
import type { BlockLocation, BlockStore } from './block-store.ts';
import { readChunks } from './piece.ts';

const maxResidentBytes = 32 * KiB;

/** Whether `readResident` may return the block. Only a `read` without a range notices a wrong fragment. */
export function mayBeResident({ classId, bytes = 0 }: BlockLocation): boolean {
  return !isCodedClass(classId) && bytes > 0 && bytes <= maxResidentBytes;
}

/**
 * Returns the verified bytes of a whole block. Returns undefined if the block is large, coded, damaged or not in this
 * machine's page cache; the caller then reads it as usual. The call is synchronous, so a long loop must pause. `into`
 * must have the size of the block.
 */
export function readResident(
  blocks: Pick<BlockStore, 'fileRange'>,
  block: BlockLocation,
  into?: Uint8Array,
): Uint8Array | undefined {
  const { bytes: to = 0 } = block;
  const piece = mayBeResident(block)
    ? blocks.fileRange(block, { from: 0, to, of: to }, { skipsTiers: true })
    : undefined;
  if (piece === undefined) return undefined;
  const bytes = into ?? new Uint8Array(new ArrayBuffer(piece.span.bytes));
  const fault = readChunks(present(piece.chunks, 'the checksums of a block'), 0, bytes);
  piece.release({ end: fault === undefined ? bytes.byteLength : 0, fault });
  return fault === undefined ? bytes : undefined;
}
