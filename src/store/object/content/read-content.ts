/**
 * Fetches content in order, as pieces: ranges of files in the page cache if possible, and otherwise verified bytes in
 * memory, which count against the budget until they are released. The next pieces are fetched while one is being sent.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import type { Awaitable } from '../../../base/async/promises.ts';
import type { Permit } from '../../../base/async/semaphore.ts';
import { acquireMemory, type BodyPermit } from '../../../base/async/transfer-permits.ts';
import { copyOf } from '../../../base/bytes.ts';
import { give, hold, moveOut } from '../../../base/memory/block-memory.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import { hasName } from '../../../contracts/storage/block-name.ts';
import { isCodedClass } from '../../../contracts/storage/erasure-code.ts';
import type { Content } from '../../catalog/records/version.ts';
import type { BlockLocation } from '../../replica/block-store.ts';
import type { FilePiece, Outcome, Piece, PieceOptions } from '../../replica/piece.ts';
import { minFileRangeBytes, smallRangeBytes } from '../../replica/piece.ts';
import { readResident } from '../../replica/read-resident.ts';
import type { ObjectContext } from '../context.ts';
import type { BlockPart } from '../read-ahead/pieces.ts';
import { maxCachedBytes } from './cached-blocks.ts';
import { onlyReference, type PlacedRef, walkWithCachedNodes } from './manifest.ts';
import { inWindow, type WindowPart } from './read-window.ts';

export type Window = {
  readonly from: number;
  readonly to: number;
  /** The bucket to which the metrics attribute this read. */
  readonly bucket?: string;
  /** Whether the response has already begun, so that the read must wait for memory instead of being rejected. */
  readonly hasBegun?: boolean;
  /** Whether the first part could not be read from the page cache, and must therefore be read into memory. */
  readonly followsFault?: boolean;
};

/** A piece that holds memory can be released except for a part of its reservation. */
type Reserved = { readonly releaseExcept?: (keptBytes: number, outcome?: Outcome) => Permit };
export type FetchedPiece = Piece & Reserved;

/** A smaller part that is not in the page cache is read into memory, which takes fewer calls than loading it. */
const maxUnloadedBytes = 512 * 1024;

/** Yields bytes [from, to) of the content, for `lendPieces`. Stops all work when the consumer stops. */
export function readContent(
  context: ObjectContext,
  content: Content,
  window: Window,
  { signal, sendsFiles }: CallOptions & PieceOptions,
): AsyncGenerator<FetchedPiece> {
  const options = { signal, sendsFiles, maxCachedBytes: sendsFiles ? minFileRangeBytes : maxCachedBytes };
  const fetch = (part: RequestedPart) => fetchPiece(context, part, options);
  async function* parts(): AsyncGenerator<WindowPart<FetchedPiece>> {
    let [isFirst, followsFault] = [window.hasBegun !== true, window.followsFault === true];
    for await (const placed of walkWithCachedNodes(context, content, { signal, ...window })) {
      const { block, range: whole } = partOf(content, window, { placed, isFirst });
      // A block for the memory cache is always read as a whole.
      for (const range of whole.of <= options.maxCachedBytes ? [whole] : context.blocks.storedRanges(block, whole)) {
        const part = { block, range, isFirst, followsFault };
        isFirst = false;
        followsFault = false;
        yield {
          bytes: range.to - range.from,
          continuesBlock: range.from > whole.from,
          fetch: (isExtra) => withReadAhead(context, { ...part, isExtra }, { signal, fetch }),
        };
      }
    }
  }
  return inWindow(context, content.classId, parts());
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
): Awaitable<PooledBuffer | FilePiece> | undefined {
  const placed = onlyReference(content, window, (name) => context.nodes?.getNow(name));
  if (placed === undefined) return undefined;
  const part = partOf(content, window, { placed, isFirst: true });
  const fetch = (rest: RequestedPart) => fetchBuffer(context, rest, { ...options, maxCachedBytes: minFileRangeBytes });
  const small = isSmall(part);
  const piece = small ? cachedBuffer(context, part) : (verifiedRange(context, part) ?? cachedBuffer(context, part));
  if (piece === undefined) return small ? withReadAhead(context, part, { ...options, fetch }) : undefined;
  context.readAhead?.used(part);
  return piece;
}

/**
 * Fills `into` with bytes [from, to) if they are one small block in the page cache, and returns whether it has. The
 * block does not enter the memory cache.
 */
export function readWholeNow(context: ObjectContext, content: Content, window: Window, into: Uint8Array): boolean {
  const placed = onlyReference(content, window, (name) => context.nodes?.getNow(name));
  if (placed === undefined || placed.ref.bytes !== into.byteLength || context.skipsCaches) return false;
  const { name, bytes } = placed.ref;
  if (readResident(context.blocks, { name, classId: content.classId, bytes }, into) === undefined) return false;
  context.countRead?.('volumes', bytes, window.bucket);
  return true;
}

/**
 * A part of a block that a read needs. While the first part is being fetched, the response has not begun, so the
 * request can still be rejected with `busy`. An extra part is fetched only because the download's window has grown.
 */
type RequestedPart = BlockPart &
  Pick<Window, 'followsFault'> & { readonly isFirst: boolean; readonly isExtra?: boolean };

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

function verifiedRange({ blocks }: ObjectContext, { block, range }: BlockPart): FilePiece | undefined {
  return blocks.fileRange(block, range, { sendsFiles: true, onlyVerified: true });
}

async function fetchPiece(
  context: ObjectContext,
  part: RequestedPart,
  options: FetchOptions & PieceOptions,
): Promise<FetchedPiece> {
  const { block, range } = part;
  throwIfAborted(options.signal);
  const isForCache = !options.sendsFiles && range.of <= options.maxCachedBytes;
  if (isSmall(part) || isForCache || part.followsFault || context.skipsCaches)
    return fetchBuffer(context, part, options);
  const resident = context.blocks.fileRange(block, range, options);
  if (resident !== undefined) return resident;
  const isLarge = range.to - range.from > maxUnloadedBytes && !context.readAhead?.held(part);
  const piece = await (isLarge ? loadPiece : fetchBuffer)(context, part, options);
  // Reading into memory has verified the pages too, and `sendfile` holds no memory.
  const verified = options.sendsFiles && 'bytes' in piece ? verifiedRange(context, part) : undefined;
  if (verified !== undefined) piece.release();
  return verified ?? piece;
}

/** Reads a part from a volume. Memory is reserved first, because only a local copy can stay in the page cache. */
async function loadPiece(
  context: ObjectContext,
  part: RequestedPart,
  options: CallOptions & PieceOptions,
): Promise<FetchedPiece> {
  const permit = await reserveFor(context, part, options);
  const call = { ...options, mayHoldMemory: true };
  const read = await context.blocks.readOrFileRange(part.block, part.range, call).catch((error: unknown) => {
    permit.release();
    throw error;
  });
  if (read instanceof Uint8Array) return ownedBuffer(context, read, permit);
  if ('parts' in read && read.holdsMemory) {
    permit.waitFor('client');
    return { ...read, ...releasing(permit, () => read.release()) };
  }
  permit.release();
  return read;
}

/**
 * Wraps the bytes in a piece that owns them. A large piece moves into block memory, because a stalled download still
 * refers to a piece that it has lost, so the garbage collector would not free it.
 */
function ownedBuffer({ blockMemory }: ObjectContext, read: Uint8Array, permit: BodyPermit): PooledBuffer & Reserved {
  const bytes = read.byteLength > smallRangeBytes ? blockMemory.moveIn(read) : read;
  permit.waitFor('client');
  return { bytes, ...releasing(permit, () => give(bytes)) };
}

function releasing(permit: BodyPermit, free?: (outcome?: Outcome) => void): Pick<Piece, 'release'> & Reserved {
  return {
    release(outcome) {
      free?.(outcome);
      permit.release();
    },
    releaseExcept(keptBytes, outcome) {
      free?.(outcome);
      permit.shrinkTo(keptBytes);
      return permit;
    },
  };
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
  { block, range, isFirst, isExtra = false }: RequestedPart,
  { signal }: CallOptions,
): Promise<BodyPermit> {
  throwIfAborted(signal);
  const bytes = range.to - range.from;
  // Extra parts need a permit however small they are. Otherwise many windows together could overflow a disk's queue.
  const needsPermit = isExtra || context.permits.isNeededFor(bytes);
  const waitsFor = needsPermit ? context.blocks.waitReason(block.classId) : 'disks';
  const volumes = needsPermit ? context.blocks.volumeCount(block.classId) : undefined;
  return acquireMemory(context, bytes, { waitsFor, isFirst, volumes, signal });
}

async function fetchBuffer(
  context: ObjectContext,
  part: RequestedPart,
  { signal, maxCachedBytes: cached }: FetchOptions,
): Promise<PooledBuffer & Reserved> {
  const { block, range } = part;
  const { from, to, of } = range;
  const permit = await reserveFor(context, part, { signal });
  const { skipsCaches = false } = context;
  try {
    if (of <= cached && !skipsCaches) {
      const bytes = (await readCached(context, { block, of }, { signal })).subarray(from, to);
      return ownedBuffer(context, bytes, permit);
    }
    const ahead = skipsCaches ? undefined : context.readAhead?.held({ block, range });
    if (ahead !== undefined) {
      context.countRead?.('memory', to - from, block.bucket);
      const isShared = ahead.buffer instanceof SharedArrayBuffer;
      return isShared ? { bytes: ahead, ...releasing(permit, hold([ahead])) } : ownedBuffer(context, ahead, permit);
    }
    const bytes = await context.blocks.read(block, { signal, range, skipsTiers: skipsCaches });
    return ownedBuffer(context, bytes, permit);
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
  const isWrong = ahead && isCodedClass(block.classId) && !hasName([ahead], block.name);
  const bytes =
    ahead && !isWrong ? copyOf(ahead) : moveOut(await context.blocks.read({ ...block, bytes: of }, options));
  context.cache.put(block.name, bytes);
  return bytes;
}
