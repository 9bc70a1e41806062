/**
 * Reusable memory into which large bodies are read from the socket. Consumers get views of a buffer. The buffer is free
 * again when all views are released and the connection no longer reads into it.
 */

import { allocateAligned, allocateAlignedShared } from '../../../../base/aligned-memory.ts';
import { assert } from '../../../../base/assert.ts';
import { freeMemory } from '../../../../base/block-memory.ts';
import type { PooledBuffer } from '../../../../store/object/store.ts';

type BufferPoolOptions = {
  readonly bufferBytes: number;
  /** The maximum total size of the free buffers in the pool. */
  readonly maxFreeBytes: number;
  /**
   * Whether to use shared memory, so that other threads can access the buffers. Shared memory cannot be freed, and the
   * garbage collector lets much of it pile up. The pool therefore keeps all such buffers until it is trimmed.
   */
  readonly isShared?: boolean;
};

export class BufferPool {
  readonly #bufferBytes: number;
  readonly #maxFree: number;
  readonly #isShared: boolean;
  readonly #free: Uint8Array[] = [];
  /** The lowest number of free buffers that the pool has had since the last trim. */
  #minFree = 0;

  constructor({ bufferBytes, maxFreeBytes, isShared = false }: BufferPoolOptions) {
    this.#isShared = isShared;
    this.#bufferBytes = bufferBytes;
    this.#maxFree = isShared ? Infinity : Math.floor(maxFreeBytes / bufferBytes);
  }

  get freeBytes(): number {
    return this.#free.length * this.#bufferBytes;
  }

  /**
   * Takes a buffer from the pool. Leaves `leadBytes` unused at the start of the buffer, so that blocks can be aligned
   * to pages.
   */
  take(leadBytes = 0): FillingBuffer {
    assert(0 <= leadBytes && leadBytes < this.#bufferBytes, 'the unused bytes are fewer than the size of the buffer');
    const memory = this.#free.pop() ?? this.#allocate();
    this.#minFree = Math.min(this.#minFree, this.#free.length);
    const giveBack = () => {
      if (this.#free.length < this.#maxFree) this.#free.push(memory);
      else freeMemory(memory.buffer);
    };
    return new FillingBuffer(memory, { leadBytes, giveBack });
  }

  /** Frees the buffers that have not been needed since the last call. The server calls this method regularly. */
  trim(): void {
    for (const memory of this.#free.splice(0, this.#minFree)) freeMemory(memory.buffer);
    this.#minFree = this.#free.length;
  }

  #allocate(): Uint8Array {
    const bytes = this.#bufferBytes;
    return this.#isShared ? allocateAlignedShared(bytes) : allocateAligned(bytes);
  }
}

/** A buffer into which a connection reads until it calls `drop`. */
export class FillingBuffer {
  readonly #memory: Uint8Array;
  readonly #giveBack: () => void;
  /** The offset at which the free space begins. It includes the unused bytes at the start of the buffer. */
  #filledBytes: number;
  #holders = 1;

  constructor(memory: Uint8Array, { leadBytes, giveBack }: { leadBytes: number; giveBack: () => void }) {
    this.#memory = memory;
    this.#filledBytes = leadBytes;
    this.#giveBack = giveBack;
  }

  get isFull(): boolean {
    return this.#filledBytes === this.#memory.byteLength;
  }

  /** The part of the buffer that has not been filled yet. */
  get room(): Uint8Array {
    return this.#memory.subarray(this.#filledBytes);
  }

  /** Marks the first `bytes` of `room` as filled and returns them. */
  fill(bytes: number): Uint8Array {
    const from = this.#filledBytes;
    this.#filledBytes += bytes;
    return this.#memory.subarray(from, this.#filledBytes);
  }

  /** Returns a view of filled bytes. The buffer is not reused until the view has been released. */
  view(bytes: Uint8Array): PooledBuffer {
    this.#holders += 1;
    let isReleased = false;
    const release = () => {
      assert(!isReleased, 'a buffer is released only once');
      isReleased = true;
      this.drop();
    };
    return { bytes, release };
  }

  /** Call this when no more data is read into the buffer. */
  drop(): void {
    this.#holders -= 1;
    if (this.#holders === 0) this.#giveBack();
  }
}
