/** Collects the output of a cipher in pooled buffers, so that the cipher's own memory can be freed at once. */
import type { BlockMemory } from '../../../base/block-memory.ts';
import { KiB } from '../../../base/units.ts';
import type { PooledBuffer } from '../store.ts';

const bufferBytes = 256 * KiB;

export class BufferFiller {
  readonly #pool: BlockMemory;
  readonly #bufferBytes: number;
  #open: Uint8Array | undefined;
  #filled = 0;

  /** `expectedBytes` keeps the buffer of a small object small. */
  constructor(pool: BlockMemory, expectedBytes: number | undefined) {
    this.#pool = pool;
    this.#bufferBytes = Math.min(bufferBytes, expectedBytes || bufferBytes);
  }

  /** Copies the bytes, and yields the buffers that become full. */
  *add(bytes: Uint8Array): Generator<PooledBuffer> {
    for (let at = 0; at < bytes.byteLength; ) {
      this.#open ??= this.#pool.take(this.#bufferBytes);
      const fitting = bytes.subarray(at, at + this.#bufferBytes - this.#filled);
      this.#open.set(fitting, this.#filled);
      this.#filled += fitting.byteLength;
      at += fitting.byteLength;
      if (this.#filled === this.#bufferBytes) yield* this.flush();
    }
  }

  /** Yields the buffer that is partly filled, if there is one. */
  *flush(): Generator<PooledBuffer> {
    const bytes = this.#open?.subarray(0, this.#filled);
    this.#open = undefined;
    this.#filled = 0;
    if (bytes !== undefined) yield { bytes, release: () => this.#pool.give(bytes) };
  }
}
