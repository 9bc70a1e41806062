/**
 * Reads content in order, as verified blocks. The following blocks are fetched while the current block is being sent.
 * Each block counts against the memory budget until the reader releases it.
 */
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import type { Awaitable } from '../../base/async/promises.ts';
import type { Permit } from '../../base/async/semaphore.ts';
import { acquireMemory } from '../../base/async/turns.ts';
import type { ReadBufferPool } from '../../base/read-buffer-pool.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import type { ObjectContext } from '../context.ts';
import type { BlockPart } from '../read-ahead/pieces.ts';
import type { FileRange, Piece, PooledBuffer } from '../store.ts';
import { maxCachedBytes, minSharedBytes } from './block-sizes.ts';
import { onlyReference, type PlacedRef, type WalkOptions, walkContent } from './manifest.ts';

export type Window = {
  readonly from: number;
  readonly to: number;
  /** The bucket to which the metrics attribute this read. */
  readonly bucket?: string;
  /** Whether the response has already begun, so that the read must wait for memory instead of being rejected. */
  readonly hasBegun?: boolean;
};

/** Yields bytes [from, to) of the content in pooled buffers. Stops all work when the consumer stops. */
export function readContent(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): AsyncGenerator<PooledBuffer> {
  const fetchRead = (part: RequestedPart) => fetchBuffer(context, part, { ...options, maxCachedBytes });
  const fetch = (part: RequestedPart) => withReadAhead(context, part, { ...options, fetch: fetchRead });
  return inOrder(context, content, { ...options, window, fetch });
}

/** Like `readContent`, but yields file ranges for verified data in the page cache that can be sent directly. */
export async function* readPieces(
  context: ObjectContext,
  content: Content,
  window: Window,
  options: CallOptions = {},
): AsyncGenerator<Piece> {
  const fetchRead = (part: RequestedPart) => fetchBuffer(context, part, { ...options, maxCachedBytes: minSharedBytes });
  const fetchPiece = async (part: RequestedPart): Promise<Piece | ResidentPart> => {
    if (isSmall(part)) return fetchRead(part);
    const resident = shareFileRange(context, part, fetchRead) ?? residentPart(context, part, fetchLater(fetchRead));
    if (resident !== undefined) return resident;
    const buffer = await fetchRead(part);
    const read = shareFileRange(context, part, fetchRead);
    if (read !== undefined) buffer.release();
    return read ?? buffer;
  };
  const fetch = (part: RequestedPart) => withReadAhead(context, part, { ...options, fetch: fetchPiece });
  for await (const piece of inOrder(context, content, { ...options, window, fetch })) {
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
  for await (const piece of inOrder(context, content, { ...options, window, fetch })) {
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
  return walkContent(blocks, content, { ...options, readNode });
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
  const fetch = (rest: RequestedPart) => fetchBuffer(context, rest, { ...options, maxCachedBytes: minSharedBytes });
  const small = isSmall(part);
  const piece = small
    ? cachedBuffer(context, part)
    : (shareFileRange(context, part, fetch) ?? cachedBuffer(context, part) ?? residentWhole(context, part));
  if (piece === undefined) return small ? withReadAhead(context, part, { ...options, fetch }) : undefined;
  context.readAhead?.used(part);
  return piece;
}

/**
 * A part of a block that a read needs. While the first part is being fetched, the response has not begun, so the
 * request can still be rejected with `busy`.
 */
type RequestedPart = BlockPart & { readonly isFirst: boolean };

/** Wraps `fetch` for a response that has already begun, and that therefore must not be rejected with `busy`. */
function fetchLater<T>(fetch: Fetch<T>): (part: BlockPart) => Promise<T> {
  return (part) => fetch({ ...part, isFirst: false });
}

/** Whether copying the part is cheaper than sending it directly from the page cache. */
function isSmall({ range }: BlockPart): boolean {
  return range.to - range.from < minSharedBytes;
}

type Releasable = { release(): void };

type Fetch<T> = (part: RequestedPart) => Promise<T>;

function partsOf<T>(content: Content, window: Window, fetch: Fetch<T>): (placed: PlacedRef) => Promise<T> {
  let isFirst = window.hasBegun !== true;
  return (placed) => {
    const part = partOf(content, window, { placed, isFirst });
    isFirst = false;
    return fetch(part);
  };
}

type RequestedRef = { readonly placed: PlacedRef; readonly isFirst: boolean };

function partOf({ classId }: Content, window: Window, { placed: { ref, at }, isFirst }: RequestedRef): RequestedPart {
  const from = Math.max(window.from - at, 0);
  const to = Math.min(window.to - at, ref.bytes);
  return { block: { name: ref.name, classId, bucket: window.bucket }, range: { from, to, of: ref.bytes }, isFirst };
}

/** How many blocks are fetched while an earlier block is being sent. Storage engines have higher latency than disks. */
const blocksAhead = { disks: 1, network: 3 } as const;

async function* inOrder<T extends Releasable>(
  context: ObjectContext,
  content: Content,
  { window, fetch, signal }: CallOptions & { readonly window: Window; readonly fetch: Fetch<T> },
): AsyncGenerator<T> {
  const ahead = blocksAhead[context.blocks.waitReason(content.classId)];
  const fetchPart = partsOf(content, window, fetch);
  const fetching: Promise<T>[] = [];
  try {
    for await (const placed of walkWithCachedNodes(context, content, { signal, ...window })) {
      const piece = fetchPart(placed);
      // The piece is awaited below. If an earlier block fails first, this rejection must not go unhandled.
      piece.catch(() => undefined);
      fetching.push(piece);
      if (fetching.length > ahead) yield await (fetching.shift() as Promise<T>);
    }
    for (let next = fetching.shift(); next !== undefined; next = fetching.shift()) yield await next;
  } finally {
    for (const unread of fetching) {
      unread.then(
        (piece) => piece.release(),
        () => undefined, // A failed fetch has nothing to release.
      );
    }
  }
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

function shareFileRange(
  context: ObjectContext,
  part: RequestedPart,
  fetchRest: Fetch<PooledBuffer>,
): FileRange | undefined {
  const { blocks } = context;
  const { block, range } = part;
  const share = blocks.share(block, range);
  if (share === undefined) return undefined;
  const rest = (sent: number) =>
    residentBuffers(context, { block, range: { ...range, from: range.from + sent } }, fetchLater(fetchRest));
  return { span: share.span, rest, release: () => share.release() };
}

/** Returns a cached block if memory for it is available immediately. */
function cachedBuffer(
  { cache, countRead, memory }: ObjectContext,
  { block, range }: RequestedPart,
): PooledBuffer | undefined {
  const { from, to, of } = range;
  const held = of <= minSharedBytes ? cache.get(block.name) : undefined;
  const permit = held && memory.tryAcquire(to - from);
  if (held === undefined || permit === undefined) return undefined;
  countRead?.('memory', to - from, block.bucket);
  return { bytes: held.subarray(from, to), release: () => permit.release() };
}

type FetchOptions = CallOptions & { readonly maxCachedBytes: number };

async function fetchBuffer(
  context: ObjectContext,
  { block, range, isFirst }: RequestedPart,
  { signal, maxCachedBytes: cached }: FetchOptions,
): Promise<PooledBuffer> {
  throwIfAborted(signal);
  const { from, to, of } = range;
  const waitsFor = context.turns.isNeededFor(to - from) ? context.blocks.waitReason(block.classId) : 'disks';
  const permit = await acquireMemory(context, to - from, { waitsFor, isFirst, signal });
  try {
    if (of <= cached) {
      const bytes = (await readCached(context, { block, of }, { signal })).subarray(from, to);
      return { bytes, release: () => permit.release() };
    }
    const ahead = context.readAhead?.held({ block, range });
    if (ahead !== undefined) {
      context.countRead?.('memory', to - from, block.bucket);
      return { bytes: ahead, release: () => permit.release() };
    }
    const bytes = await context.blocks.read(block, { signal, range });
    permit.waitFor('client');
    return ownedBuffer(bytes, { permit, readMemory: context.readMemory });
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
  const bytes = ahead ?? (await context.blocks.read({ ...block, bytes: of }, options));
  context.cache.put(block.name, bytes);
  return bytes;
}

/** A part of a block that is in the page cache. Call `release` only if `buffers` is never read. */
type ResidentPart = { readonly buffers: AsyncIterable<PooledBuffer>; release(): void };

type FetchRest = (part: BlockPart) => Promise<PooledBuffer>;

/**
 * Reads a part synchronously from the page cache, for data that cannot be sent directly from its file. The buffers are
 * small enough to stay in the CPU cache while they are read, verified and sent. Returns undefined if the part is
 * probably not entirely in the page cache; the caller then reads it normally.
 */
function residentPart(
  context: ObjectContext,
  part: BlockPart,
  fetchRest: FetchRest,
): PooledBuffer | ResidentPart | undefined {
  const { block, range } = part;
  const bytes = range.to - range.from;
  if (context.readAhead?.held(part) || !endsInMemory(context, part)) return undefined;
  const first = residentBuffer(context, part);
  if (first === undefined || first.bytes.byteLength === bytes) return first;
  const rest = { block, range: { ...range, from: range.from + first.bytes.byteLength } };
  return { buffers: prependBuffer(first, residentBuffers(context, rest, fetchRest)), release: () => first.release() };
}

async function* prependBuffer(first: PooledBuffer, rest: AsyncIterable<PooledBuffer>): AsyncGenerator<PooledBuffer> {
  yield first;
  yield* rest;
}

/** Yields a part from the page cache, buffer by buffer. After a page cache miss, the rest is read normally. */
async function* residentBuffers(
  context: ObjectContext,
  { block, range }: BlockPart,
  fetchRest: FetchRest,
): AsyncGenerator<PooledBuffer> {
  let { from } = range;
  while (from < range.to) {
    const rest = { block, range: { ...range, from } };
    const buffer = residentBuffer(context, rest) ?? (await fetchRest(rest));
    from += buffer.bytes.byteLength;
    yield buffer;
  }
}

/** Returns the whole part if it fits into one buffer. */
function residentWhole(context: ObjectContext, part: BlockPart): PooledBuffer | undefined {
  const { from, to } = part.range;
  return to > slabEnd(from) ? undefined : residentBuffer(context, part);
}

/**
 * Whether the part's last byte is in the page cache. Files are read in order, so the rest is then probably there too.
 */
function endsInMemory({ blocks, readMemory }: ObjectContext, { block, range }: BlockPart): boolean {
  const end = blocks.readNow(block, { ...range, from: range.to - 1 });
  if (end !== undefined) readMemory.give(end);
  return end !== undefined;
}

/** Reads the first buffer of a part. Returns undefined if that would have to wait for memory or for a disk. */
function residentBuffer(
  { blocks, memory, readMemory }: ObjectContext,
  { block, range }: BlockPart,
): PooledBuffer | undefined {
  const to = Math.min(range.to, slabEnd(range.from));
  const permit = memory.tryAcquire(to - range.from);
  if (permit === undefined) return undefined;
  const bytes = blocks.readNow(block, { ...range, to });
  if (bytes !== undefined) return ownedBuffer(bytes, { permit, readMemory });
  permit.release();
  return undefined;
}

/**
 * Returns where the buffer that starts at `from` ends. Buffers end at chunk boundaries, so no chunk is verified twice.
 */
function slabEnd(from: number): number {
  return from - (from % residentBufferBytes) + residentBufferBytes;
}

/**
 * Wraps bytes that have a single reader. Releasing the result returns the memory to the pool of read buffers, so
 * `bytes` must not be used anywhere else.
 */
export function ownedBuffer(
  bytes: Uint8Array,
  { permit, readMemory }: { readonly permit: Permit; readonly readMemory: ReadBufferPool },
): PooledBuffer {
  const release = () => {
    readMemory.give(bytes);
    permit.release();
  };
  return { bytes, release, abandon: () => permit.release() };
}

/**
 * How many bytes are read from the page cache at a time. A buffer of this size stays in the CPU cache until it is sent.
 */
export const residentBufferBytes = 512 * 1024;
