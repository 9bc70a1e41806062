/** Keeps a request body available for another site, in case this site turns out to be the wrong one for the request. */
import type { CallOptions } from '../../base/async/abort.ts';
import {
  type ByteSink,
  type ByteSource,
  byteSourceOf,
  type PooledBuffer,
  unpooled,
} from '../../base/streams/byte-source.ts';
import { observed } from '../../base/streams/byte-stages.ts';

export class RepeatableBody implements ByteSource {
  readonly #source: ByteSource;
  readonly #copying: ByteSource;
  readonly #maxBytes: number;
  #state: 'unread' | 'reading' | 'ended' = 'unread';
  #bytes = 0;
  #copy = new Uint8Array(0);

  /** A body of up to `maxBytes` is copied while it is read. A larger one is available only until it is read. */
  constructor(source: ByteSource, maxBytes: number) {
    this.#source = source;
    this.#copying = observed(source, (bytes) => this.#append(bytes));
    this.#maxBytes = maxBytes;
  }

  /** The memory that the copy takes. */
  get heldBytes(): number {
    return this.#copy.byteLength;
  }

  get waitsForServer(): boolean | undefined {
    return this.#source.waitsForServer;
  }

  async receive(sink: ByteSink, options?: CallOptions): Promise<'full' | 'ended'> {
    this.#state = 'reading';
    const result = await this.#copying.receive(sink, options);
    if (result === 'ended') this.#state = 'ended';
    return result;
  }

  /** An unread body stays open for `again`. */
  close(): Promise<void> | void {
    if (this.#state !== 'unread') return this.#source.close?.();
  }

  /** Returns the whole body as the client has sent it, or undefined if part of it is gone. */
  again(): ByteSource | undefined {
    if (this.#state === 'unread') return this.#source;
    if (this.#state === 'reading' || this.#bytes > this.#maxBytes) return undefined;
    return byteSourceOf(only(this.#copy.subarray(0, this.#bytes)));
  }

  #append(bytes: Uint8Array): undefined {
    const at = this.#bytes;
    this.#bytes += bytes.byteLength;
    if (this.#bytes > this.#maxBytes) return;
    if (this.#bytes > this.#copy.byteLength) {
      const larger = new Uint8Array(Math.min(this.#maxBytes, Math.max(this.#bytes, 2 * at)));
      larger.set(this.#copy);
      this.#copy = larger;
    }
    this.#copy.set(bytes, at);
  }
}

async function* only(bytes: Uint8Array): AsyncGenerator<PooledBuffer> {
  if (bytes.byteLength > 0) yield unpooled(bytes);
}
