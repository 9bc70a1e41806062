/**
 * Reads coded blocks for the block store. A read tries the slots of the cached layout, then those of the current one,
 * and at last searches all volumes for fragments that hash to the block's name.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { copyOf, slicePieces, totalBytes } from '../../../base/bytes.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { give, giveAtEnd } from '../../../base/memory/block-memory.ts';
import { hasName } from '../../../contracts/storage/block-name.ts';
import type { ByteRange } from '../../../contracts/storage/byte-range.ts';
import { type ErasureCode, fragmentCount, spaceFactor } from '../../../contracts/storage/erasure-code.ts';
import type { ClassLayout } from '../../layout/layout.ts';
import { decodeHeader, payloadOf } from '../../volume/stored-form.ts';
import type { BlockLocation } from '../block-store.ts';
import type { ReadContext } from '../cached-copies.ts';
import { wanted } from '../core/wanted.ts';
import type { Layouts } from '../layouts.ts';
import type { FragmentsPiece } from '../piece.ts';
import { rebuildFragments } from './check-block.ts';
import type { Fragment } from './codec.ts';
import { FragmentReads } from './fragment-reads.ts';
import {
  codeOf,
  cutAtFragments,
  fragmentBytes,
  fragmentRanges,
  indexesBetween,
  parityBytes,
  usualBlockBytes,
} from './fragments.ts';
import { type LoadRequest, loadRange, type RangeRequest, type RangeResult, readRange } from './range-read.ts';
import { isIntact } from './slot-health.ts';

type CodedContext = { readonly layouts: Layouts; readonly read: ReadContext };

type CodedReadOptions = CallOptions & { readonly range?: ByteRange | undefined };

/** Works like `loadRange`, and falls back to `readCoded`. */
export async function loadCoded(
  context: CodedContext,
  block: BlockLocation,
  options: Omit<LoadRequest, 'code' | 'slots'>,
): Promise<Uint8Array | FragmentsPiece> {
  const [layout, code] = [context.layouts.known(block.classId), codeOf(block.classId)];
  if (layout === undefined || hasDistantParts(code, options.range)) return readCoded(context, block, options);
  const result = await loadRange(context.read, { ...options, code, slots: wanted(layout, block.name) });
  if (result === 'too-few') return readElsewhere(context, block, { cached: layout, failure: result }, options);
  return result === 'mismatch' ? readCoded(context, block, options) : result;
}

/** The end of one fragment and the start of the next are far apart in the parity, so each is decoded by itself. */
export function hasDistantParts(code: ErasureCode, range: ByteRange): boolean {
  return range.to - range.from <= parityBytes(code, range.of) && fragmentRanges(code, range).length !== 1;
}

/** Returns the verified bytes of the range, or of the whole block. Rejects with `block.unavailable`. */
export async function readCoded(
  context: CodedContext,
  block: BlockLocation,
  options: CodedReadOptions,
): Promise<Uint8Array> {
  const { layouts, read } = context;
  const { signal } = options;
  const cached = layouts.known(block.classId) ?? (await layouts.refresh(block.classId, { signal }));
  const result = await readFromSlots(read, cached, block, options);
  return typeof result === 'string' ? readElsewhere(context, block, { cached, failure: result }, options) : result;
}

/** Continues a read that the slots of the cached layout could not serve. */
async function readElsewhere(
  context: CodedContext,
  block: BlockLocation,
  { cached, failure }: { readonly cached: ClassLayout; readonly failure: Extract<RangeResult, string> },
  options: CodedReadOptions,
): Promise<Uint8Array> {
  const { layouts, read } = context;
  const { range, signal } = options;
  let result: RangeResult = failure;
  if (result === 'too-few') {
    const current = await layouts.refresh(block.classId, { signal });
    if (current !== cached) result = await readFromSlots(read, current, block, options);
  }
  if (typeof result !== 'string') return result;
  const pieces = await readByName(context, { ...block, bytes: range?.of ?? block.bytes }, { signal }).catch(
    (error: unknown) => {
      // The wrong fragment is not known yet, but a report about any fragment gets the block its full check.
      const slot = result === 'mismatch' ? wanted(cached, block.name).findLast(({ volume }) => volume) : undefined;
      if (slot?.volume !== undefined) read.onBadCopy(slot.volume, slot.address, toCopysetError(error));
      throw error;
    },
  );
  if (range !== undefined && range.of !== totalBytes(pieces))
    throw new CopysetError('block.unavailable', `block ${block.name} has ${totalBytes(pieces)} bytes, not ${range.of}`);
  read.coding.counts.decodedReads += 1;
  return Buffer.concat(range === undefined ? pieces : slicePieces(pieces, range.from, range.to));
}

/** Returns the pieces of a block, verified against its name. Rejects with `block.unavailable`. */
export async function readByName(
  context: CodedContext,
  block: BlockLocation,
  options: CallOptions,
): Promise<Uint8Array[]> {
  const code = codeOf(block.classId);
  const bytes = Math.ceil((block.bytes ?? usualBlockBytes) * spaceFactor(code));
  using _ = await context.read.coding.readPool.acquire(bytes, options);
  using fragments = await rebuildFragments(context, block, options);
  return fragments.slice(0, code.data).flatMap(({ payload }) => payload.map(copyOf));
}

async function readFromSlots(
  context: ReadContext,
  layout: ClassLayout,
  block: BlockLocation,
  { range, signal }: CodedReadOptions,
): Promise<RangeResult> {
  const code = codeOf(block.classId);
  const request = { code, slots: wanted(layout, block.name), signal };
  if (range === undefined) return ifNameMatches(block, await readWithoutSize(context, block, request));
  if (!hasDistantParts(code, range)) return readRange(context, { ...request, range });
  using held = new DisposableStack();
  const results = await allDone(
    cutAtFragments(code, range).map(async (part) => {
      const result = await readRange(context, { ...request, range: part });
      return typeof result === 'string' ? result : held.adopt(result, give);
    }),
  );
  const parts = results.filter((result) => typeof result !== 'string');
  return results.find((result) => typeof result === 'string') ?? Buffer.concat(parts);
}

/** Garbage collection trusts a manifest, and caches keep a whole block, so a repair would come too late for those. */
function ifNameMatches({ name }: BlockLocation, result: RangeResult): RangeResult {
  if (typeof result === 'string' || hasName([result], name)) return result;
  give(result);
  return 'mismatch';
}

type SlotsRequest = Pick<RangeRequest, 'code' | 'slots' | 'signal'>;

/** Reads a whole block. Its size comes from a fragment's header, because a reference to a manifest has another size. */
async function readWithoutSize(
  context: ReadContext,
  block: BlockLocation,
  request: SlotsRequest,
): Promise<RangeResult> {
  const known = await readFirstFragment(context, block, request);
  if (known === undefined) return 'too-few';
  const { index, blockBytes, payload } = known;
  const hasRightSize = payload.byteLength === fragmentBytes(request.code, blockBytes, index);
  if (hasRightSize && payload.byteLength === blockBytes) return payload;
  using _ = giveAtEnd([payload]);
  if (!hasRightSize) return 'mismatch';
  return await readRange(context, { ...request, known, range: { from: 0, to: blockBytes, of: blockBytes } });
}

/** Reads fragment 0 or, failing that, parity. A block that lacks all of these m+1 fragments cannot be decoded. */
async function readFirstFragment(
  context: ReadContext,
  { bytes }: BlockLocation,
  { code, slots, signal }: SlotsRequest,
): Promise<Fragment | undefined> {
  using reads = new FragmentReads(context, slots, { signal });
  const unasked = reads.readyFirst([0, ...indexesBetween(code.data, fragmentCount(code))]);
  do {
    const done = reads.all.find(({ state }) => state === 'done');
    if (done !== undefined) {
      const stored = reads.takeBytes(done);
      return { index: done.index, blockBytes: decodeHeader(stored)?.blockBytes as number, payload: payloadOf(stored) };
    }
    const next = reads.all.some(({ state }) => state === 'running') ? undefined : unasked.shift();
    if (next !== undefined) reads.start(next, [{ asStored: true, blockBytes: bytes && parityBytes(code, bytes) }]);
  } while (await reads.nextChange());
  return undefined;
}

/** Whether all data fragments of the block are expected to be readable. */
export function needsNoDecoding(context: ReadContext, layout: ClassLayout, { name }: BlockLocation): boolean {
  const { data } = codeOf(layout.classId);
  return wanted(layout, name).every((slot, index) => index >= data || isIntact(context, slot));
}

/** Says where a range of the block is stored. Returns undefined unless it lies within one fragment. */
export function placeInFragment(layout: ClassLayout, { name }: BlockLocation, range: ByteRange) {
  const [part, second] = fragmentRanges(codeOf(layout.classId), range);
  const slot = part && second === undefined ? wanted(layout, name)[part.index] : undefined;
  return part && slot && { address: slot.address, holders: slot.holders, range: part };
}
