import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import type { BodySource } from '../../../store/object/store.ts';
import { hubError } from '../errors.ts';

const maxPieceBytes = 128 * 1024;

/** Reads pieces of exact sizes from a stream. Disposing of the reader ends the stream. */
export class ExactReader implements AsyncDisposable {
  /** The number of bytes that were read or skipped. */
  position = 0;
  readonly #buffers: AsyncIterator<PooledBuffer>;
  readonly #what: string;
  #current: PooledBuffer | undefined;
  #usedBytes = 0;

  /** `what` names the stream in the error for one that ends too early. */
  constructor(source: BodySource, what: string) {
    this.#buffers = source[Symbol.asyncIterator]();
    this.#what = what;
  }

  /** The sender chooses the size, so memory is allocated only as the bytes arrive. */
  async read(bytes: number): Promise<Buffer> {
    const pieces: Buffer[] = [];
    for (let left = bytes; left > 0; left -= maxPieceBytes) {
      const piece = Buffer.allocUnsafe(Math.min(left, maxPieceBytes));
      await this.fill(piece);
      pieces.push(piece);
    }
    return pieces.length === 1 ? (pieces[0] as Buffer) : Buffer.concat(pieces);
  }

  fill(target: Uint8Array): Promise<void> {
    return this.#advance(target.byteLength, target);
  }

  skip(bytes: number): Promise<void> {
    return this.#advance(bytes, undefined);
  }

  /** Resolves with the number of bytes that can be read without waiting. It is 0 only at the end of the stream. */
  async available(): Promise<number> {
    while (this.#usedBytes === (this.#current?.bytes.byteLength ?? 0)) {
      this.#release();
      const next = await this.#buffers.next();
      if (next.done === true) break;
      this.#current = next.value;
    }
    return (this.#current?.bytes.byteLength ?? 0) - this.#usedBytes;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#release();
    await this.#buffers.return?.();
  }

  async #advance(bytes: number, target: Uint8Array | undefined): Promise<void> {
    for (let done = 0; done < bytes;) {
      const step = Math.min(bytes - done, await this.available());
      if (this.#current === undefined) throw hubError('BadRequest', `${this.#what} ends too early`);
      target?.set(this.#current.bytes.subarray(this.#usedBytes, this.#usedBytes + step), done);
      this.#usedBytes += step;
      done += step;
    }
    this.position += bytes;
  }

  #release(): void {
    this.#current?.release();
    this.#current = undefined;
    this.#usedBytes = 0;
  }
}
