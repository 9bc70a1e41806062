/** Keeps copies of incoming bytes until a sink wants them. The owner of a queue must limit its size. */

import { copyInto } from '../bytes.ts';
import { KiB } from '../units.ts';
import type { ByteSink } from './byte-source.ts';

/** Pieces are joined in pages, because a buffer for each tiny piece would take far more memory than its bytes. */
const pageBytes = 16 * KiB;
/** A first piece up to this size gets a page of its own size. It is usually a whole body. */
const smallBytes = 4 * KiB;
const maxFreePages = 128;
/** A page can be reused at once, because a sink may use its bytes only during `write`. */
const freePages: Uint8Array[] = [];

export class ByteQueue {
  readonly #pages: Uint8Array[] = [];
  /** Where the bytes begin in the first page. */
  #start = 0;
  /** The unused space at the end of the last page. */
  #unusedBytes = 0;
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.byteLength;) {
      if (this.#unusedBytes === 0) this.#addPage(bytes.byteLength);
      const page = this.#pages.at(-1) as Uint8Array;
      const part = partOf(bytes, at, this.#unusedBytes);
      copyInto(page, part, page.byteLength - this.#unusedBytes);
      this.#unusedBytes -= part.byteLength;
      at += part.byteLength;
    }
    this.#bytes += bytes.byteLength;
  }

  /** Moves as many bytes to the sink as it wants. */
  writeTo(sink: ByteSink): void {
    while (this.#bytes > 0 && sink.wantedBytes > 0) {
      const page = this.#pages[0] as Uint8Array;
      const part = partOf(page, this.#start, Math.min(this.#bytes, sink.wantedBytes));
      sink.write(part);
      this.#start += part.byteLength;
      this.#bytes -= part.byteLength;
      if (this.#start === page.byteLength || this.#bytes === 0) this.#dropPage();
    }
  }

  #addPage(pieceBytes: number): void {
    const isSmall = this.#pages.length === 0 && pieceBytes <= smallBytes;
    const page = isSmall ? Buffer.allocUnsafe(pieceBytes) : (freePages.pop() ?? Buffer.allocUnsafeSlow(pageBytes));
    this.#pages.push(page);
    this.#unusedBytes = page.byteLength;
  }

  #dropPage(): void {
    const page = this.#pages.shift() as Uint8Array;
    if (page.byteLength === pageBytes && freePages.length < maxFreePages) freePages.push(page);
    this.#start = 0;
    if (this.#bytes === 0) this.#unusedBytes = 0;
  }
}

/** Returns up to `maxBytes` from this offset. It creates no view if those are all of the bytes. */
export function partOf(bytes: Uint8Array, at: number, maxBytes: number): Uint8Array {
  return at === 0 && maxBytes >= bytes.byteLength ? bytes : bytes.subarray(at, at + maxBytes);
}
