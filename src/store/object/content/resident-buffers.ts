/** Copies data from the page cache into small buffers, without a thread, and verifies it. */
import { fitsNow } from '../../../base/async/memory-budget.ts';
import type { Permit } from '../../../base/async/semaphore.ts';
import type { BlockMemory } from '../../../base/block-memory.ts';
import type { ObjectContext } from '../context.ts';
import type { BlockPart } from '../read-ahead/pieces.ts';
import type { PooledBuffer } from '../store.ts';

/** A part of a block that is in the page cache. Call `release` only if `buffers` is never read. */
export type ResidentPart = { readonly buffers: AsyncIterable<PooledBuffer>; release(): void };

/** The unsent part of a block. If `isUnreserved` is set, it is read without a reservation of memory. */
export type RestPart = BlockPart & { readonly isUnreserved?: boolean };

type FetchRest = (part: RestPart) => Promise<PooledBuffer>;

/** A download that gets no memory in the middle of a block holds at most this much outside the budget. */
export const maxUnreservedBytes = 64 * 1024;

/**
 * Reads a part synchronously from the page cache, for data that cannot be sent directly from its file. The buffers are
 * small enough to stay in the CPU cache while they are read, verified and sent. Returns undefined if the part is
 * probably not entirely in the page cache; the caller then reads it normally.
 */
export function residentPart(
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
export async function* residentBuffers(
  context: ObjectContext,
  { block, range }: BlockPart,
  fetchRest: FetchRest,
): AsyncGenerator<PooledBuffer> {
  let { from } = range;
  while (from < range.to) {
    const rest = { block, range: { ...range, from } };
    const buffer = residentBuffer(context, rest) ?? (await fetchRest(withinMemory(context, rest)));
    from += buffer.bytes.byteLength;
    yield buffer;
  }
}

/**
 * Shortens a part so that it can be read without waiting for memory. Such a wait might never end, because the
 * download's later blocks may hold the memory, and they release it only after this part was sent.
 */
function withinMemory({ memory }: ObjectContext, part: BlockPart): RestPart {
  const { from, to } = part.range;
  const endingAt = (end: number) => ({ ...part, range: { ...part.range, to: Math.min(to, end) } });
  const fitting = [part, endingAt(slabEnd(from))].find(({ range }) => fitsNow(memory, [range.to - from]));
  return fitting ?? { ...endingAt(from - (from % maxUnreservedBytes) + maxUnreservedBytes), isUnreserved: true };
}

/** Returns the whole part if it fits into one buffer. */
export function residentWhole(context: ObjectContext, part: BlockPart): PooledBuffer | undefined {
  const { from, to } = part.range;
  return to > slabEnd(from) ? undefined : residentBuffer(context, part);
}

/**
 * Whether the part's last byte is in the page cache. Files are read in order, so the rest is then probably there too.
 */
function endsInMemory({ blocks, blockMemory }: ObjectContext, { block, range }: BlockPart): boolean {
  const end = blocks.readNow(block, { ...range, from: range.to - 1 });
  if (end !== undefined) blockMemory.give(end);
  return end !== undefined;
}

/** Reads the first buffer of a part. Returns undefined if that would have to wait for memory or for a disk. */
function residentBuffer(
  { blocks, memory, blockMemory }: ObjectContext,
  { block, range }: BlockPart,
): PooledBuffer | undefined {
  const to = Math.min(range.to, slabEnd(range.from));
  const permit = memory.tryAcquire(to - range.from);
  if (permit === undefined) return undefined;
  const bytes = blocks.readNow(block, { ...range, to });
  if (bytes !== undefined) return ownedBuffer(bytes, { permit, blockMemory });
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
  { permit, blockMemory }: { readonly permit: Permit; readonly blockMemory: BlockMemory },
): PooledBuffer {
  const release = () => {
    blockMemory.give(bytes);
    permit.release();
  };
  return { bytes, release, abandon: () => permit.release() };
}

/**
 * How many bytes are read from the page cache at a time. A buffer of this size stays in the CPU cache until it is sent.
 */
export const residentBufferBytes = 512 * 1024;
