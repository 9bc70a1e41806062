/** Turns a block into its k+m fragments, and any k of them back into the block. Nothing here does I/O. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { type BlockName, knownNameHash, nameBlock } from '../../../base/block-name.ts';
import { equalBytes, slicePieces, totalBytes } from '../../../base/bytes.ts';
import { type ErasureCode, fragmentCount } from '../../../base/erasure-code.ts';
import { CopysetError } from '../../../base/errors.ts';
import { chunkBytes, type SealedBlock, sealAt, tableBytesOf } from '../../volume/stored-form.ts';
import { type CodedBlock, dataSpan, fragmentAddress, fragmentBytes, indexesBetween, parityBytes } from './fragments.ts';
import { bytesPerTurn, combine, letOthersRun, tileBytes } from './kernel.ts';
import { rowsFor } from './matrix.ts';

type Pieces = readonly Uint8Array[];

/** A fragment as it was read. Its checksums were valid, but its bytes can still be wrong. */
export type Fragment = { readonly index: number; readonly blockBytes: number; readonly payload: Uint8Array };

export type EncodeOptions = CallOptions & {
  /** The checksums of the whole block. They are reused if the fragments begin at chunks. */
  readonly table?: Uint8Array;
  /** Provides the memory of a parity fragment. It need not be zeroed. */
  readonly allocate?: (bytes: number) => Uint8Array;
};

/**
 * Returns all fragments, by index. The data fragments share their memory with `pieces`, which must hash to the block's
 * name. Rejects with `write.not_durable` if the parity does not decode to the data again.
 */
export async function encodeBlock(
  code: ErasureCode,
  block: CodedBlock,
  pieces: Pieces,
  { table, allocate = (bytes) => Buffer.allocUnsafe(bytes), signal }: EncodeOptions = {},
): Promise<SealedBlock[]> {
  const blockBytes = totalBytes(pieces);
  const length = parityBytes(code, blockBytes);
  const usableTable = length % chunkBytes === 0 || length === blockBytes ? table : undefined;
  const data = indexesBetween(0, code.data).map((index) => {
    const { from, to } = dataSpan(code, blockBytes, index);
    const known = { blockBytes, table: usableTable?.subarray(tableBytesOf(from), tableBytesOf(to)) };
    return sealAt(fragmentAddress(block, index), slicePieces(pieces, from, to), known);
  });
  const tables = Buffer.concat(data.map((fragment) => fragment.table));
  const outputs = new Map(indexesBetween(code.data, fragmentCount(code)).map((index) => [index, allocate(length)]));
  await computeFragments(new Map(data.map(({ payload }, index) => [index, payload])), outputs, { signal });
  const parity = [...outputs].map(([index, bytes]) =>
    sealAt(fragmentAddress(block, index), [bytes, tables], { blockBytes }),
  );
  const fragments = [...data, ...parity];
  if (await decodesAgain(code, fragments, { length, signal })) return fragments;
  throw new CopysetError(
    'write.not_durable',
    `the parity of block ${block.name} came out wrong and was not stored. Test the memory of this machine.`,
  );
}

/** Fills `outputs` from the same range of k `known` fragments. The keys of both maps are the fragments' indexes. */
export function computeFragments(
  known: ReadonlyMap<number, Pieces>,
  outputs: ReadonlyMap<number, Uint8Array>,
  options: CallOptions,
): Promise<void> {
  const buffers = [...outputs.values()];
  const onTile = (output: number, from: number, tile: Uint8Array) => {
    const into = (buffers[output] as Uint8Array).subarray(from);
    into.set(tile.subarray(0, into.byteLength));
  };
  const rows = rowsFor([...known.keys()], [...outputs.keys()]);
  const bytes = Math.max(0, ...buffers.map(({ byteLength }) => byteLength));
  return combine({ rows, inputs: [...known.values()], bytes, onTile }, options);
}

const zeros = new Uint8Array(tileBytes);

/**
 * Whether the first m fragments can be decoded from the others, which takes every byte of parity. This runs after the
 * checksums were computed, so a bit that flips in memory fails either this test or its checksum.
 */
async function decodesAgain(
  code: ErasureCode,
  fragments: readonly SealedBlock[],
  { length, signal }: CallOptions & { readonly length: number },
): Promise<boolean> {
  const payloads = fragments.map(({ payload }) => payload);
  const rows = rowsFor(indexesBetween(code.parity, fragments.length), indexesBetween(0, code.parity));
  let isEqual = true;
  const onTile = (index: number, from: number, tile: Uint8Array) => {
    const original = slicePieces(payloads[index] as Pieces, from, from + tile.byteLength);
    isEqual &&= equalsPieces(tile, [...original, zeros.subarray(totalBytes(original), tile.byteLength)]);
  };
  await combine({ rows, inputs: payloads.slice(code.parity), bytes: length, onTile }, { signal });
  return isEqual;
}

function equalsPieces(bytes: Uint8Array, pieces: Pieces): boolean {
  let at = 0;
  for (const piece of pieces) {
    if (!equalBytes(piece, bytes.subarray(at, at + piece.byteLength))) return false;
    at += piece.byteLength;
  }
  return at === bytes.byteLength;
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
      await computeFragments(known, outputs, options);
      const pieces = dataIndexes.flatMap((index) => known.get(index) ?? [outputs.get(index) as Uint8Array]);
      if (nameBlock(pieces, knownNameHash(name)) === name) return pieces;
      triedBytes += blockBytes;
      if (triedBytes >= bytesPerTurn) await letOthersRun(options);
      triedBytes %= bytesPerTurn;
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
