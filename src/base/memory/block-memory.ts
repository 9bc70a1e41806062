/**
 * The memory for blocks. It is shared, so that data threads can fill and send it. It is reused, because the kernel
 * needs longer to provide new pages than we need to fill them. But a buffer that is reused too early gives one tenant
 * the bytes of another, so each buffer counts its holders:
 *
 * 1. `take` returns a buffer, and the caller is its first holder until it calls `give`.
 * 2. A call borrows the bytes until its promise settles. If a disk, a socket or another thread may use them for longer,
 *    the call holds them until that use has really ended. A timeout or an abort does not end it.
 * 3. The buffer is free when its last holder is gone.
 *
 * Only the thread that took a buffer counts its holders. Each `take` creates a new SharedArrayBuffer object for the
 * same memory, so a view from an earlier use can neither hold nor free the next one.
 */

import { assert } from '../assert.ts';
import { alignUp, copyInto, copyOf } from '../bytes.ts';
import { findLibc, machinePageBytes } from '../os/libc.ts';
import { allocateAlignedShared, directAlignBytes, discardEnd, restoreHugePages } from './aligned-memory.ts';

/** Smaller buffers are ordinary memory, unless the caller asks for shared memory. */
const minPooledBytes = 64 * 1024;

/** The time between two calls of `trim`. It bridges the pauses between the files of a checkpoint. */
export const trimPauseMs = 15_000;

/** Tests overwrite freed memory, so that a use after `give` produces wrong bytes every time. */
const poisonsByDefault = () => process.env.COPYSET_POISON_MEMORY === '1';
const poisonByte = 0xdb;

type Allocation = {
  readonly pages: Uint8Array<SharedArrayBuffer>;
  /**
   * Unshared memory of the same size, which is never touched. The garbage collector ignores the size of shared memory,
   * so without this it would let gigabytes of forgotten buffers pile up.
   */
  readonly ballast: Uint8Array;
};

/** The finalizer gets this record, so it must refer neither to a buffer's views nor to its ballast. */
type Extent = { readonly owner: BlockMemory; readonly pages: Allocation['pages']; residentBytes: number };

/** One use of an allocation, from `take` until its last holder is gone. */
type Use = { readonly extent: Extent; holders: number; isGiven: boolean; readonly free: () => void };

const uses = new WeakMap<ArrayBufferLike, Use>();

type BlockMemoryOptions = {
  /** Free memory is kept while it fits into this together with the used memory. Callers limit what they take. */
  readonly budgetBytes: number;
  readonly poisons?: boolean;
  /** The kernel provides and takes back only whole pages, so memory is counted in them. */
  readonly pageBytes?: number;
};

type TakeOptions = {
  /** The offset within a page at which the buffer starts. It applies only to shared memory. */
  readonly leadBytes?: number;
  /** Returns shared memory even for a small buffer. */
  readonly isShared?: boolean;
};

export class BlockMemory {
  /**
   * All instances share this. With one registry each, V8 ran no more finalizers once an instance had been collected.
   */
  static readonly #finalizer = new FinalizationRegistry<Extent>(({ owner, pages, residentBytes }) => {
    owner.#forgottenBytes += residentBytes;
    owner.#recycle(withBallast(pages), residentBytes);
  });

  readonly #budgetBytes: number;
  readonly #poisons: boolean;
  readonly #pageBytes: number;
  /** The free allocations by size. The size that was freed last comes last, and is discarded last. */
  readonly #free = new Map<number, Allocation[]>();
  /** The free allocations whose pages were returned to the kernel. They take only address space. */
  readonly #empty = new Map<number, Allocation['pages'][]>();
  #usedBytes = 0;
  #freeBytes = 0;
  #forgottenBytes = 0;
  /** The lowest value of `#freeBytes` since the last trim. */
  #minFreeBytes = 0;

  constructor({ budgetBytes, poisons = poisonsByDefault(), pageBytes = machinePageBytes() }: BlockMemoryOptions) {
    this.#pageBytes = pageBytes;
    this.#budgetBytes = budgetBytes;
    this.#poisons = poisons;
  }

  /** The size of the shared buffers that have a holder. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  /** The total size of the buffers that only the garbage collector has brought back. */
  get forgottenBytes(): number {
    return this.#forgottenBytes;
  }

  /** Returns a buffer that may still contain the bytes of its last use. */
  take(bytes: number, { leadBytes = 0, isShared = false }: TakeOptions = {}): Uint8Array {
    if (bytes < minPooledBytes && !isShared) return new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer);
    const size = alignUp(allocationBytes(leadBytes + bytes), this.#pageBytes);
    const allocation = this.#allocate(size);
    const { pages } = allocation;
    const extent = { owner: this, pages, residentBytes: size };
    const free = () => {
      BlockMemory.#finalizer.unregister(extent);
      this.#recycle(allocation, extent.residentBytes);
    };
    const buffer = structuredClone(pages.buffer);
    uses.set(buffer, { extent, holders: 1, isGiven: false, free });
    BlockMemory.#finalizer.register(buffer, extent, extent);
    this.#usedBytes += size;
    this.#discardFree(this.#usedBytes + this.#freeBytes - this.#budgetBytes);
    return new Uint8Array(buffer, pages.byteOffset + leadBytes, bytes);
  }

  /** Returns a copy that `give` frees, even if references to it remain. Block memory is returned as it is. */
  moveIn(view: Uint8Array): Uint8Array {
    if (isCounted(view)) return view;
    const copy = this.take(view.byteLength);
    copyInto(copy, view);
    return copy;
  }

  /** Returns the pages after the first `bytes` of this view to the kernel. No holder may use them afterwards. */
  shrink(view: Uint8Array, bytes: number): void {
    const use = uses.get(view.buffer);
    if (use === undefined || findLibc() === undefined) return;
    assert(use.holders > 0, 'only a buffer that is in use shrinks');
    const { extent } = use;
    const keptBytes = alignUp(view.byteOffset - extent.pages.byteOffset + bytes, this.#pageBytes);
    if (keptBytes >= extent.residentBytes) return;
    discardEnd(extent.pages, keptBytes);
    this.#usedBytes -= extent.residentBytes - keptBytes;
    extent.residentBytes = keptBytes;
  }

  /** Returns the memory that was not needed since the last call to the kernel. Call this method regularly. */
  trim(): void {
    this.#discardFree(this.#minFreeBytes);
    this.#minFreeBytes = this.#freeBytes;
  }

  #discardFree(bytes: number): void {
    if (bytes <= 0) return;
    const keptBytes = this.#freeBytes - bytes;
    for (const [size, allocations] of this.#free) {
      while (this.#freeBytes > keptBytes && allocations.length > 0) {
        this.#freeBytes -= size;
        this.#discard(allocations.pop() as Allocation);
      }
    }
    this.#minFreeBytes = Math.min(this.#minFreeBytes, this.#freeBytes);
  }

  #allocate(size: number): Allocation {
    const free = this.#free.get(size)?.pop();
    if (free === undefined) return withBallast(this.#empty.get(size)?.pop() ?? allocateAlignedShared(size));
    this.#freeBytes -= size;
    this.#minFreeBytes = Math.min(this.#minFreeBytes, this.#freeBytes);
    return free;
  }

  #recycle(allocation: Allocation, residentBytes: number): void {
    const size = allocation.pages.byteLength;
    this.#usedBytes -= residentBytes;
    if (this.#poisons) Buffer.prototype.fill.call(allocation.pages, poisonByte, 0, residentBytes);
    if (residentBytes < size || this.#usedBytes + this.#freeBytes + size > this.#budgetBytes) {
      this.#discard(allocation);
      return;
    }
    this.#freeBytes += size;
    const alike = this.#free.get(size) ?? [];
    alike.push(allocation);
    this.#free.delete(size);
    this.#free.set(size, alike);
  }

  /** Without the C library, only the garbage collector can free shared memory. */
  #discard({ pages, ballast }: Allocation): void {
    const libc = findLibc();
    if (libc === undefined) return;
    libc.discard(pages);
    restoreHugePages(pages);
    // The collector tolerates garbage in proportion to the memory that it believes to be in use.
    freeMemory(ballast.buffer);
    this.#empty.getOrInsertComputed(pages.byteLength, () => []).push(pages);
  }
}

/** Ends the hold that `take` began. It accepts any view of the buffer, and ignores repeats and other memory. */
export function give({ buffer }: Uint8Array): void {
  const use = uses.get(buffer);
  if (use === undefined || use.isGiven) return;
  use.isGiven = true;
  release(use);
}

/** For `using`: gives back the views that are in the list at the end of the scope. */
export function giveAtEnd(views: readonly Uint8Array[]): Disposable {
  return { [Symbol.dispose]: () => views.forEach(give) };
}

/** Returns the bytes in ordinary memory and gives their buffer back. Use it if the end of their use is unknown. */
export function moveOut(view: Uint8Array): Uint8Array {
  if (!isCounted(view)) return view;
  const copy = copyOf(view);
  give(view);
  return copy;
}

/**
 * Keeps the buffers behind these views from being reused until the returned function is called. Further calls of that
 * function do nothing. Ignores memory that is not from a `BlockMemory`, and throws `bug` for a buffer that is free.
 */
export function hold(views: readonly Uint8Array[]): () => void {
  if (!views.some(isCounted)) return releaseNothing;
  const buffers = views.filter(isCounted).map(({ buffer }) => buffer);
  for (const buffer of buffers) assert(useOf(buffer).holders > 0, 'a buffer is held before it is freed');
  for (const buffer of buffers) useOf(buffer).holders += 1;
  // The function refers to the buffers themselves, so that the finalizer cannot free them either.
  return () => {
    for (const buffer of buffers.splice(0)) release(useOf(buffer));
  };
}

/** Holds the views until `work` settles, which it must not do before it has finished with them. */
export function holdDuring<T>(views: readonly Uint8Array[], work: () => Promise<T>): Promise<T> {
  if (!views.some(isCounted)) return work();
  const run = async () => {
    using _ = { [Symbol.dispose]: hold(views) };
    return await work();
  };
  return run();
}

const releaseNothing = (): void => undefined;

function isCounted({ buffer }: Uint8Array): boolean {
  return uses.has(buffer);
}

function useOf(buffer: ArrayBufferLike): Use {
  return uses.get(buffer) as Use;
}

function release(use: Use): void {
  use.holders -= 1;
  if (use.holders === 0) use.free();
}

/**
 * Rounds a size up by at most an eighth, so that few different sizes exist. 8 KiB more leave room for a block's
 * header and checksums, so that the usual blocks, whose sizes are powers of two, waste almost nothing.
 */
function allocationBytes(bytes: number): number {
  const extraBytes = 2 * directAlignBytes;
  const payloadBytes = Math.max(bytes - extraBytes, directAlignBytes);
  const stepBytes = Math.max(2 ** Math.floor(Math.log2(payloadBytes)) / 8, directAlignBytes);
  return alignUp(payloadBytes, stepBytes) + extraBytes;
}

function withBallast(pages: Allocation['pages']): Allocation {
  const ballast = Buffer.allocUnsafeSlow(pages.byteLength);
  // The allocator may have handed out pages that were used before.
  findLibc()?.discard(ballast);
  return { pages, ballast };
}

const borrowedBallast = new WeakMap<ArrayBufferLike, Uint8Array>();

/**
 * A data thread calls this for each message that may contain block memory. Without the C library, a discarded buffer
 * stays resident until every thread has collected its views, so these need ballast too.
 */
export function addBallast(message: unknown): void {
  if (findLibc() !== undefined || typeof message !== 'object' || message === null) return;
  if (!(message instanceof Uint8Array)) {
    for (const part of message instanceof Map ? message.values() : Object.values(message)) addBallast(part);
  } else if (message.buffer instanceof SharedArrayBuffer && !borrowedBallast.has(message.buffer)) {
    borrowedBallast.set(message.buffer, Buffer.allocUnsafeSlow(message.buffer.byteLength));
  }
}

/** Call this for other memory that is about to be reused. It has an effect only in tests. */
export function poison(bytes: Uint8Array): void {
  if (poisonsByDefault()) bytes.fill(poisonByte);
}

/** Frees ordinary memory immediately. A SharedArrayBuffer cannot be detached, so it is ignored. */
export function freeMemory(memory: ArrayBufferLike): void {
  if (memory instanceof ArrayBuffer) memory.transfer(0);
}

/**
 * Frees a buffer that Node.js has allocated for one result, unless it is a part of a larger one. The next result then
 * gets the same memory, which is faster and takes less memory than waiting for the garbage collector.
 */
export function freeIfWhole({ buffer, byteLength }: Uint8Array): void {
  if (byteLength > 0 && byteLength === buffer.byteLength) freeMemory(buffer);
}
