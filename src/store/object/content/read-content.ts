/**
 * Reads content in order, as verified blocks. The following blocks are fetched while the current block is being sent.
 * Each block counts against the memory budget until the reader releases it.
 *
 * | reader        | applies to                                                    | returns                   |
 * |---------------|---------------------------------------------------------------|---------------------------|
 * | `readWhole`   | a GET within one block, if the range is small or needs no I/O | one buffer or file range  |
 * | `readPieces`  | any other GET, if the connection can use `sendfile`           | file ranges and buffers   |
 * | `readContent` | the remaining GETs, copies and checksums                      | buffers of up to a block  |
 * | `readSlabs`   | every read that decrypts, instead of the three above          | small buffers if possible |
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import { acquireMemory, noTurn, type Turn } from '../../../base/async/turns.ts';
import { knownNameHash, nameBlock } from '../../../base/block-name.ts';
import { isCodedClass } from '../../../base/erasure-code.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockLocation, BlockStore } from '../../replica/block-store.ts';
import type { ObjectContext } from '../context.ts';
import type { BlockPart } from '../read-ahead/pieces.ts';
import type { FileRange, Piece, PooledBuffer } from '../store.ts';
import { maxCachedBytes, minFileRangeBytes } from './block-sizes.ts';
import { onlyReference, type PlacedRef, type WalkOptions, walkContent } from './manifest.ts';
import { inWindow, type Releasable, type WindowPart } from './read-window.ts';
import {
  ownedBuffer,
  type ResidentPart,
  type RestPart,
  residentBufferBytes,
  residentBuffers,
  residentPart,
  residentWhole,
} from './resident-buffers.ts';

export type Window = {
  readonly from: number;
  readonly to: number;
  /** The bucket to which the metrics attribute this read. */
  readonly bucket?: string;
  /** Whether the response has already begun, so that the read must wait for memory instead of being rejected. */
  readonly hasBegun?: boolean;
};

/** Verifying a part in the page cache blocks the thread. A larger part is sent in small buffers instead. */
const maxVerifiedNowBytes = 16 * 2 ** 20;

/** Yields bytes [from, to) of the content in pooled buffers. Stops all work when the consumer stops. */
export function readContent(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): AsyncGenerator<PooledBuffer> {
  const fetchRead = (part: RequestedPart) => fetchBuffer(context, part, { ...options, maxCachedBytes });
  const fetch = (part: RequestedPart) => withReadAhead(context, part, { ...options, fetch: fetchRead });
  return inOrder(context, content, { ...options, window, fetch, maxCachedBytes });
}

/** Like `readContent`, but yields file ranges for verified data in the page cache that can be sent directly. */
export async function* readPieces(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): AsyncGenerator<Piece> {
  const fetchRead = (part: RequestedPart) =>
    fetchBuffer(context, part, { ...options, maxCachedBytes: minFileRangeBytes });
  const fetchPiece = async (part: RequestedPart): Promise<Piece | ResidentPart> => {
    if (isSmall(part)) return fetchRead(part);
    const bytes = part.range.to - part.range.from;
    const isLarge = bytes > residentBufferBytes && !context.readAhead?.held(part);
    const fileRange = context.blocks.fileRange(part.block, part.range, {
      verifies: isLarge && bytes <= maxVerifiedNowBytes,
    });
    if (fileRange !== undefined) return fileRangeOf(context, part, { fileRange, fetchRest: fetchRead });
    const resident = residentPart(context, part, fetchLater(fetchRead));
    if (resident !== undefined) return resident;
    if (isLarge) return fetchLargePiece(context, part, { ...options, fetchRest: fetchRead });
    return preferFileRange(context, part, { buffer: await fetchRead(part), fetchRest: fetchRead });
  };
  const fetch = (part: RequestedPart) => withReadAhead(context, part, { ...options, fetch: fetchPiece });
  for await (const piece of inOrder(context, content, {
    ...options,
    window,
    fetch,
    maxCachedBytes: minFileRangeBytes,
  })) {
    if ('buffers' in piece) yield* piece.buffers;
    else yield piece;
  }
}

/**
 * Like `readContent`, for a caller that processes every byte. Data in the page cache comes in small buffers, which are
 * still in the CPU cache when the caller gets them.
 */
export async function* readSlabs(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): AsyncGenerator<PooledBuffer> {
  const fetchRead = (part: RequestedPart) => fetchBuffer(context, part, { ...options, maxCachedBytes });
  const fetchPiece = async (part: RequestedPart) =>
    (isSmall(part) ? undefined : residentPart(context, part, fetchLater(fetchRead))) ?? (await fetchRead(part));
  const fetch = (part: RequestedPart) => withReadAhead(context, part, { ...options, fetch: fetchPiece });
  for await (const piece of inOrder(context, content, { ...options, window, fetch, maxCachedBytes })) {
    if ('buffers' in piece) yield* piece.buffers;
    else yield piece;
  }
}

/** Works like `walkContent`, with the cache of manifest nodes. */
export function walkWithCachedNodes(
  context: ObjectContext,
  content: Content,
  options: Window & Omit<WalkOptions, 'readNode'>,
): Iterable<PlacedRef> | AsyncIterable<PlacedRef> {
  const { blocks, nodes } = context;
  const readNode =
    nodes && ((block: BlockLocation, call: CallOptions) => nodes.read(block.name, () => blocks.read(block, call)));
  return walkContent(context, content, { ...options, readNode, rereadsNodes: nodes !== undefined });
}

/**
 * Returns bytes [from, to) as one piece if they lie in a single block and the range is small or available without I/O.
 * Otherwise returns undefined. The result is a promise only if the bytes must be read from a volume.
 */
export function readWhole(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): Awaitable<Piece> | undefined {
  const placed = onlyReference(content, window, (name) => context.nodes?.getNow(name));
  if (placed === undefined) return undefined;
  const part = partOf(content, window, { placed, isFirst: true });
  const fetch = (rest: RequestedPart) => fetchBuffer(context, rest, { ...options, maxCachedBytes: minFileRangeBytes });
  const small = isSmall(part);
  const piece = small
    ? cachedBuffer(context, part)
    : (cachedFileRange(context, part, fetch) ?? cachedBuffer(context, part) ?? residentWhole(context, part));
  if (piece === undefined) return small ? withReadAhead(context, part, { ...options, fetch }) : undefined;
  context.readAhead?.used(part);
  return piece;
}

/**
 * A part of a block that a read needs. While the first part is being fetched, the response has not begun, so the
 * request can still be rejected with `busy`. An extra part is fetched only because the download's window has grown.
 */
type RequestedPart = RestPart & { readonly isFirst: boolean; readonly isExtra?: boolean };

/** Wraps `fetch` for a response that has already begun, and that therefore must not be rejected with `busy`. */
function fetchLater<T>(fetch: Fetch<T>): (part: RestPart) => Promise<T> {
  return (part) => fetch({ ...part, isFirst: false });
}

/** Whether copying the part is cheaper than sending it directly from the page cache. */
function isSmall({ range }: BlockPart): boolean {
  return range.to - range.from < minFileRangeBytes;
}

type Fetch<T> = (part: RequestedPart) => Promise<T>;

type RequestedRef = { readonly placed: PlacedRef; readonly isFirst: boolean };

function partOf({ classId }: Content, window: Window, { placed: { ref, at }, isFirst }: RequestedRef): RequestedPart {
  const from = Math.max(window.from - at, 0);
  const to = Math.min(window.to - at, ref.bytes);
  return { block: { name: ref.name, classId, bucket: window.bucket }, range: { from, to, of: ref.bytes }, isFirst };
}

function inOrder<T extends Releasable>(
  context: ObjectContext,
  content: Content,
  {
    window,
    fetch,
    signal,
    maxCachedBytes: cached,
  }: FetchOptions & { readonly window: Window; readonly fetch: Fetch<T> },
): AsyncGenerator<T> {
  async function* parts(): AsyncGenerator<WindowPart<T>> {
    let isFirst = window.hasBegun !== true;
    for await (const placed of walkWithCachedNodes(context, content, { signal, ...window })) {
      const { block, range: whole } = partOf(content, window, { placed, isFirst });
      // A block for the memory cache is always read as a whole.
      for (const range of whole.of <= cached ? [whole] : context.blocks.storedRanges(block, whole)) {
        const part = { block, range, isFirst };
        isFirst = false;
        const continuesBlock = range.from > whole.from;
        yield { bytes: range.to - range.from, continuesBlock, fetch: (isExtra) => fetch({ ...part, isExtra }) };
      }
    }
  }
  return inWindow(context, content.classId, parts());
}

/** Fetches a part after any running prefetch of it has finished, and then tells read-ahead that the part was used. */
async function withReadAhead<T>(
  { readAhead }: ObjectContext,
  part: RequestedPart,
  { fetch, signal }: CallOptions & { readonly fetch: Fetch<T> },
): Promise<T> {
  if (readAhead === undefined || readAhead.isIdle) return fetch(part);
  await readAhead.arrival(part, { signal });
  const piece = await fetch(part);
  readAhead.used(part);
  return piece;
}

function cachedFileRange(
  context: ObjectContext,
  part: RequestedPart,
  fetchRest: Fetch<PooledBuffer>,
): FileRange | undefined {
  const fileRange = context.blocks.fileRange(part.block, part.range);
  return fileRange && fileRangeOf(context, part, { fileRange, fetchRest });
}

type WithRest = { readonly fetchRest: Fetch<PooledBuffer> };

/** Exchanges a buffer that was just read for its range in the page cache, if it is there. */
function preferFileRange(
  context: ObjectContext,
  part: RequestedPart,
  { buffer, fetchRest }: WithRest & { readonly buffer: PooledBuffer },
): Piece {
  const fileRange = cachedFileRange(context, part, fetchRest);
  if (fileRange !== undefined) buffer.release();
  return fileRange ?? buffer;
}

/** Reads a part from a volume. Memory is reserved first, because only a local copy can stay in the page cache. */
async function fetchLargePiece(
  context: ObjectContext,
  part: RequestedPart,
  { fetchRest, signal }: CallOptions & WithRest,
): Promise<Piece> {
  const permit = await reserveFor(context, part, { signal });
  const read = await context.blocks.readOrFileRange(part.block, part.range, { signal }).catch((error: unknown) => {
    permit.release();
    throw error;
  });
  if (read instanceof Uint8Array) {
    permit.waitFor('client');
    const buffer = ownedBuffer(read, { permit, blockMemory: context.blockMemory });
    return preferFileRange(context, part, { buffer, fetchRest });
  }
  permit.release();
  return fileRangeOf(context, part, { fileRange: read, fetchRest });
}

function fileRangeOf(
  context: ObjectContext,
  { block, range }: BlockPart,
  { fileRange, fetchRest }: WithRest & { readonly fileRange: NonNullable<ReturnType<BlockStore['fileRange']>> },
): FileRange {
  const rest = (sent: number) =>
    residentBuffers(context, { block, range: { ...range, from: range.from + sent } }, fetchLater(fetchRest));
  return { span: fileRange.span, rest, release: () => fileRange.release() };
}

/** Returns a cached block if memory for it is available immediately. */
function cachedBuffer(
  { cache, countRead, memory }: ObjectContext,
  { block, range }: RequestedPart,
): PooledBuffer | undefined {
  const { from, to, of } = range;
  const held = of <= minFileRangeBytes ? cache.get(block.name) : undefined;
  const permit = held && memory.tryAcquire(to - from);
  if (held === undefined || permit === undefined) return undefined;
  countRead?.('memory', to - from, block.bucket);
  return { bytes: held.subarray(from, to), release: () => permit.release() };
}

type FetchOptions = CallOptions & { readonly maxCachedBytes: number };

function reserveFor(
  context: ObjectContext,
  { block, range, isFirst, isExtra = false, isUnreserved = false }: RequestedPart,
  { signal }: CallOptions,
): Promise<Turn> {
  throwIfAborted(signal);
  if (isUnreserved) return Promise.resolve(noTurn);
  const bytes = range.to - range.from;
  // Extra parts need a turn however small they are. Otherwise many windows together could overflow a disk's queue.
  const needsTurn = isExtra || context.turns.isNeededFor(bytes);
  const waitsFor = needsTurn ? context.blocks.waitReason(block.classId) : 'disks';
  const volumes = needsTurn ? context.blocks.volumeCount(block.classId) : undefined;
  return acquireMemory(context, bytes, { waitsFor, isFirst, volumes, signal });
}

async function fetchBuffer(
  context: ObjectContext,
  part: RequestedPart,
  { signal, maxCachedBytes: cached }: FetchOptions,
): Promise<PooledBuffer> {
  const { block, range } = part;
  const { from, to, of } = range;
  const permit = await reserveFor(context, part, { signal });
  const { skipsCaches = false } = context;
  try {
    if (of <= cached && !skipsCaches) {
      const bytes = (await readCached(context, { block, of }, { signal })).subarray(from, to);
      return { bytes, release: () => permit.release() };
    }
    const ahead = skipsCaches ? undefined : context.readAhead?.held({ block, range });
    if (ahead !== undefined) {
      context.countRead?.('memory', to - from, block.bucket);
      return { bytes: ahead, release: () => permit.release() };
    }
    const bytes = await context.blocks.read(block, { signal, range, skipsTiers: skipsCaches });
    permit.waitFor('client');
    return ownedBuffer(bytes, { permit, blockMemory: context.blockMemory });
  } catch (error) {
    permit.release();
    throw error;
  }
}

async function readCached(
  context: ObjectContext,
  { block, of }: { readonly block: BlockLocation; readonly of: number },
  options: CallOptions,
): Promise<Uint8Array> {
  const hit = context.cache.get(block.name);
  if (hit !== undefined) {
    context.countRead?.('memory', hit.byteLength, block.bucket);
    return hit;
  }
  const ahead = context.readAhead?.held({ block, range: { from: 0, to: of, of } });
  // Read-ahead reads ranges, so it does not notice a wrong fragment.
  const isWrong = ahead && isCodedClass(block.classId) && nameBlock([ahead], knownNameHash(block.name)) !== block.name;
  const bytes = ahead && !isWrong ? ahead : await context.blocks.read({ ...block, bytes: of }, options);
  context.cache.put(block.name, bytes);
  return bytes;
}
