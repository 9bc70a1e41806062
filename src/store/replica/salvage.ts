/**
 * The last resort for a block whose copies or fragments are damaged in different chunks. Checksums only guide the
 * choice of chunks here. The result counts only if it hashes to the block's name.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError } from '../../base/errors.ts';
import type { BlockAddress } from '../../contracts/storage/block-address.ts';
import { type BlockName, hasName } from '../../contracts/storage/block-name.ts';
import { type ErasureCode, fragmentCount } from '../../contracts/storage/erasure-code.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { type Chunk, chunkOf, type Remains, readRemains } from '../volume/read-remains.ts';
import { chunkBytes } from '../volume/stored-form.ts';
import type { ReadContext } from './cached-copies.ts';
import type { Fragment } from './coded/codec.ts';
import { fragmentBytes, indexesBetween, parityBytes, usualBlockBytes } from './coded/fragments.ts';
import { bytesPerSlice, computeFragments, letOthersRun, runInSlices } from './coded/kernel.ts';
import type { StoredAt } from './core/listed-block.ts';
import { type ReadRequest, readCopies } from './read-copies.ts';
import { tryVolume } from './volume-registry.ts';

/** `index` is that of a fragment, and has no meaning for a copy. */
type Source = Remains & { readonly index: number };

/**
 * Works like `readCopies`, but joins the chunks of damaged copies if no copy is intact. `knownDamaged` has further
 * volumes, whose copies the caller has found to be damaged.
 */
export async function readOrSalvage(
  context: ReadContext,
  address: BlockAddress,
  request: Omit<ReadRequest, 'asStored'>,
  knownDamaged: readonly VolumeId[] = [],
): Promise<Uint8Array> {
  try {
    return await readCopies(context, address, request);
  } catch (error) {
    if (!isCopysetError(error, 'block.unavailable')) throw error;
    const { damaged = [] } = error.details as { readonly damaged?: readonly VolumeId[] };
    const places = [...knownDamaged, ...damaged].map((volume) => ({ volume, address }));
    if (places.length === 0) throw error;
    const { range, signal, blockBytes = range?.of ?? usualBlockBytes } = request;
    using _ = await context.coding.readPool.acquire((places.length + 1) * blockBytes, { signal });
    const block = joinCopies(address.name, await readDamaged(context, places, { signal }));
    if (block === undefined || (range !== undefined && range.of !== block.byteLength)) throw error;
    // A view would keep the whole block in memory.
    return range === undefined ? block : Buffer.from(block.subarray(range.from, range.to));
  }
}

/** Reads what is left at these places. Rejects only if it is aborted. */
export async function readDamaged(
  { registry, clock }: ReadContext,
  places: readonly StoredAt[],
  options: CallOptions,
): Promise<Source[]> {
  const read = async ({ volume: id, address }: StoredAt) => {
    const volume = registry.volume(id);
    const remains = volume && (await tryVolume(clock, id, options, (call) => readRemains(volume, address, call)));
    return remains === undefined ? [] : [{ ...remains, index: address.fragment - 1 }];
  };
  return (await Promise.all(places.map(read))).flat();
}

function joinCopies(name: BlockName, copies: readonly Source[]): Buffer | undefined {
  for (const [bytes, alike] of Map.groupBy(copies, ({ payloadBytes }) => payloadBytes)) {
    const pieces = chunkNumbers(bytes).flatMap((number) => candidatesFor(alike, number)[0]?.bytes ?? []);
    if (hasName(pieces, name)) return Buffer.concat(pieces);
  }
  return undefined;
}

/** Decodes each chunk from the best k fragments that have it. Returns the block's pieces if they match its name. */
export async function decodeByChunk(
  code: ErasureCode,
  name: BlockName,
  { intact, damaged }: { readonly intact: readonly Fragment[]; readonly damaged: readonly Source[] },
  call: CallOptions,
): Promise<Uint8Array[] | undefined> {
  const sources = [...intact.map(asSource), ...damaged].sort((one, other) => one.index - other.index);
  for (const blockBytes of new Set(sources.flatMap((source) => source.blockBytes ?? []))) {
    const fitting = sources.filter(
      ({ index, payloadBytes }) =>
        index < fragmentCount(code) && payloadBytes === fragmentBytes(code, blockBytes, index),
    );
    const pieces = fitting.length > 0 ? await decodeChunks(code, blockBytes, fitting, call) : undefined;
    if (pieces !== undefined && hasName(pieces, name)) return pieces;
  }
  return undefined;
}

async function decodeChunks(code: ErasureCode, blockBytes: number, sources: readonly Source[], call: CallOptions) {
  const data = indexesBetween(0, code.data).map((index) => Buffer.alloc(fragmentBytes(code, blockBytes, index)));
  const chunksPerSlice = Math.ceil(bytesPerSlice / (code.data * chunkBytes));
  for (const number of chunkNumbers(parityBytes(code, blockBytes))) {
    const outputs = new Map(data.map((fragment, index) => [index, chunkOf(fragment, number)]));
    const known = new Map<number, readonly Uint8Array[]>();
    // A data fragment that ends before this chunk is known, even if it is lost.
    for (const [index, { byteLength }] of outputs) if (byteLength === 0) known.set(index, []);
    for (const { index, bytes } of candidatesFor(sources, number)) {
      if (known.size === code.data || known.has(index)) continue;
      known.set(index, [bytes]);
      outputs.get(index)?.set(bytes);
    }
    if (known.size < code.data) return undefined;
    await runInSlices(computeFragments(known, new Map([...outputs].filter(([index]) => !known.has(index)))), call);
    if ((number + 1) % chunksPerSlice === 0) await letOthersRun(call);
  }
  return data;
}

/** The versions of one chunk, the verified ones first. */
function candidatesFor(sources: readonly Source[], number: number): (Chunk & Pick<Source, 'index'>)[] {
  return sources
    .flatMap(({ index, chunks }) => (chunks[number] === undefined ? [] : { index, ...chunks[number] }))
    .sort((one, other) => Number(other.isVerified) - Number(one.isVerified));
}

function asSource({ index, blockBytes, payload }: Fragment): Source {
  const chunks = chunkNumbers(payload.byteLength).map((at) => ({ bytes: chunkOf(payload, at), isVerified: true }));
  return { index, blockBytes, payloadBytes: payload.byteLength, chunks };
}

function chunkNumbers(bytes: number): number[] {
  return indexesBetween(0, Math.ceil(bytes / chunkBytes));
}
