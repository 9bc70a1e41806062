/**
 * Passes incoming bytes to their consumer synchronously. TLS delivers at most 16 KiB at a time, and a promise or a
 * buffer for each such record would cost more than decrypting it.
 */
import { type CallOptions, throwIfAborted } from '../async/abort.ts';

export type ByteSink = {
  /** How many more bytes the sink accepts. It can change at any time, but becomes 0 only during `write`. */
  readonly wantedBytes: number;
  /** Gets between 1 and `wantedBytes` bytes, which are valid only during the call. An error rejects `receive`. */
  write(bytes: Uint8Array): void;
};

export type ByteSource = {
  /**
   * Writes to the sink until it wants no more or the source has ended. If both happen at once, the result may be
   * either. Only one call may run at a time. The sink is never called after the promise has settled.
   */
  receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'>;
  /** Whether the source holds bytes back because its thread is busy. The sender is then not the one that is slow. */
  readonly waitsForServer?: boolean | undefined;
  /** Releases what the source holds. Its consumer calls this when it will receive no more. */
  close?(): Promise<void> | void;
};

/** A part of a body. The receiver calls `release` once, but only when nothing reads the memory any more. */
export type PooledBuffer = { readonly bytes: Uint8Array; readonly release: () => void };

/** Wraps bytes that need no release. */
export function unpooled(bytes: Uint8Array): PooledBuffer {
  return { bytes, release: () => undefined };
}

/** Reads buffers as a source, and releases each one after its last byte. */
export function byteSourceOf(buffers: AsyncIterable<PooledBuffer> | ByteSource): ByteSource {
  return 'receive' in buffers ? buffers : new BufferSource(buffers);
}

class BufferSource implements ByteSource {
  readonly #buffers: AsyncIterator<PooledBuffer>;
  #current: PooledBuffer | undefined;
  #offset = 0;

  constructor(buffers: AsyncIterable<PooledBuffer>) {
    this.#buffers = buffers[Symbol.asyncIterator]();
  }

  async receive(sink: ByteSink, { signal }: CallOptions = {}): Promise<'full' | 'ended'> {
    while (sink.wantedBytes > 0) {
      if (this.#current === undefined) {
        const next = await this.#buffers.next();
        if (next.done === true) return 'ended';
        this.#current = next.value;
      }
      throwIfAborted(signal);
      const { bytes } = this.#current;
      const part = bytes.subarray(this.#offset, this.#offset + sink.wantedBytes);
      this.#offset += part.byteLength;
      if (part.byteLength > 0) sink.write(part);
      if (this.#offset === bytes.byteLength) this.#releaseCurrent();
    }
    return 'full';
  }

  async close(): Promise<void> {
    this.#releaseCurrent();
    await this.#buffers.return?.();
  }

  #releaseCurrent(): void {
    this.#current?.release();
    this.#current = undefined;
    this.#offset = 0;
  }
}
