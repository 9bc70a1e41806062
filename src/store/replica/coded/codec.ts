/** Turns a block into its k+m fragments, and any k of them back into the block. Nothing here does I/O. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, equalsPieces, totalBytes } from '../../../base/bytes.ts';
import { type BlockName, hasName } from '../../../contracts/storage/block-name.ts';
import { type ErasureCode, fragmentCount } from '../../../contracts/storage/erasure-code.ts';
import type { SealedBlock } from '../../volume/stored-form.ts';
import { type CodedBlock, fragmentBytes, indexesBetween } from './fragments.ts';
import { bytesPerSlice, computeFragments, letOthersRun, runInSlices } from './kernel.ts';
import { computeParity, parityMemoryBytes, sealFragments } from './parity.ts';

type Pieces = readonly Uint8Array[];

/** A fragment as it was read. Its checksums were valid, but its bytes can still be wrong. */
export type Fragment = { readonly index: number; readonly blockBytes: number; readonly payload: Uint8Array };

/**
 * Returns all fragments, by index. The data fragments share their memory with `payload`, which must hash to the block's
 * name. Rejects with `write.not_durable` if the parity does not decode to the data again.
 */
export async function encodeBlock(
  block: CodedBlock,
  payload: Pieces,
  options: CallOptions = {},
): Promise<SealedBlock[]> {
  const memory = Buffer.allocUnsafe(parityMemoryBytes(block.classId, totalBytes(payload)));
  const tables = await runInSlices(computeParity(block.classId, { payload }, memory), options);
  return sealFragments(block, payload, { memory, tables });
}

/** Whether a fragment equals its counterpart in the result of `encodeBlock`. */
export function isRight({ index, blockBytes, payload }: Fragment, encoded: readonly SealedBlock[]): boolean {
  const right = encoded[index];
  return right?.blockBytes === blockBytes && equalsPieces(payload, right.payload);
}

/**
 * Decodes sets of k fragments until the result hashes to the name, and returns its pieces. Returns undefined if no set
 * does. The fragments may be wrong in any way, and several may have the same index.
 */
export async function decodeBlock(
  code: ErasureCode,
  name: BlockName,
  fragments: readonly Fragment[],
  options: CallOptions = {},
): Promise<Uint8Array[] | undefined> {
  let triedBytes = 0;
  for (const [blockBytes, group] of Map.groupBy(fragments, (fragment) => fragment.blockBytes)) {
    for (const known of decodableSets(code, blockBytes, group)) {
      const dataIndexes = indexesBetween(0, code.data);
      const lacking = dataIndexes.filter((index) => !known.has(index));
      const outputs = new Map(
        lacking.map((index) => [index, Buffer.allocUnsafe(fragmentBytes(code, blockBytes, index))]),
      );
      await runInSlices(computeFragments(known, outputs), options);
      const pieces = dataIndexes.flatMap((index) => known.get(index) ?? [outputs.get(index) as Uint8Array]);
      if (hasName(pieces, name)) return pieces;
      triedBytes += blockBytes;
      if (triedBytes >= bytesPerSlice) await letOthersRun(options);
      triedBytes %= bytesPerSlice;
    }
  }
  return undefined;
}

/** Yields the sets of k different fragments. The empty fragments of a small block are known, even if they are lost. */
function* decodableSets(
  code: ErasureCode,
  blockBytes: number,
  fragments: readonly Fragment[],
): Generator<Map<number, Pieces>> {
  const empty = indexesBetween(0, code.data).filter((index) => fragmentBytes(code, blockBytes, index) === 0);
  const usable: Fragment[] = [];
  for (const fragment of fragments.toSorted((one, other) => one.index - other.index)) {
    const { index, payload } = fragment;
    const fits = index < fragmentCount(code) && payload.byteLength === fragmentBytes(code, blockBytes, index);
    const isDuplicate = usable.some((other) => other.index === index && equalBytes(other.payload, payload));
    if (fits && !isDuplicate && !empty.includes(index)) usable.push(fragment);
  }
  for (const chosen of subsets(usable, code.data - empty.length)) {
    const known = new Map<number, Pieces>(empty.map((index) => [index, []]));
    for (const { index, payload } of chosen) known.set(index, [payload]);
    if (known.size === code.data) yield known;
  }
}

/** Yields all subsets of the first n items before any with a later item. So one wrong item costs at most k+1 tries. */
export function* subsets<T>(items: readonly T[], size: number): Generator<T[]> {
  if (size === 0) return yield [];
  for (let last = size - 1; last < items.length; last++)
    for (const earlier of subsets(items.slice(0, last), size - 1)) yield [...earlier, items[last] as T];
}
