/** Keeps a request body available for another site, in case this site turns out to be the wrong one for the request. */
import type { BodySource, PooledBuffer } from '../../store/object/store.ts';

export class RepeatableBody implements BodySource {
  readonly grant: BodySource['grant'];
  readonly #source: BodySource;
  readonly #maxBytes: number;
  #state: 'unread' | 'reading' | 'ended' = 'unread';
  #bytes = 0;
  #copy = new Uint8Array(0);

  /** A body of up to `maxBytes` is copied while it is read. A larger one is available only until it is read. */
  constructor(source: BodySource, maxBytes: number) {
    this.grant = (bytes) => source.grant?.(bytes);
    this.#source = source;
    this.#maxBytes = maxBytes;
  }

  /** The memory that the copy takes. */
  get heldBytes(): number {
    return this.#copy.byteLength;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<PooledBuffer> {
    this.#state = 'reading';
    for await (const buffer of this.#source) {
      this.#append(buffer.bytes);
      yield buffer;
    }
    this.#state = 'ended';
  }

  /** Returns the whole body as the client has sent it, or undefined if part of it is gone. */
  again(): BodySource | undefined {
    if (this.#state === 'unread') return this.#source;
    if (this.#state === 'reading' || this.#bytes > this.#maxBytes) return undefined;
    return only(this.#copy.subarray(0, this.#bytes));
  }

  #append(bytes: Uint8Array): void {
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
  if (bytes.byteLength > 0) yield { bytes, release: () => undefined };
}
