/** Decrypts the slices of one download. Encrypted chunks straddle both slices and blocks. */
import { present } from '../../../base/assert.ts';
import { chunkBytes, decryptChunk, encryptedBytes } from '../../../base/encryption/chunks.ts';
import { freeIfWhole } from '../../../base/memory/block-memory.ts';
import type { PooledBuffer } from '../../../base/streams/byte-source.ts';
import type { CipherSection } from '../../replica/piece.ts';
import { takeScratch } from './scratch.ts';

export class Decryptor {
  /** These sections remain to be decrypted. */
  readonly #sections: CipherSection[] = [];
  /** A chunk that continues in the next slice. */
  #begun: PooledBuffer | undefined;
  #begunBytes = 0;

  get isDone(): boolean {
    return this.#sections.length === 0;
  }

  expect(sections: readonly CipherSection[]): void {
    this.#sections.push(...sections);
  }

  /**
   * Releases the slice, and returns the plaintext of the chunks that end in it. Throws `format.damaged` unless all of
   * them are authentic.
   */
  decrypt(slice: PooledBuffer): PooledBuffer {
    const plain = takeScratch(this.#begunBytes + slice.bytes.byteLength);
    let filled = 0;
    for (let at = 0; at < slice.bytes.byteLength;) {
      const section = present(this.#sections[0], 'the section of a chunk');
      const start = section.from - (section.from % chunkBytes);
      const storedBytes = encryptedBytes(Math.min(chunkBytes, section.bytes - start));
      const more = slice.bytes.subarray(at, at + storedBytes - this.#begunBytes);
      at += more.byteLength;
      const stored = more.byteLength === storedBytes ? more : this.#collect(more, storedBytes);
      if (stored === undefined) break;
      const chunk = decryptChunk(section, start / chunkBytes, stored);
      const wanted = chunk.subarray(section.from - start, section.to - start);
      plain.bytes.set(wanted, filled);
      filled += wanted.byteLength;
      freeIfWhole(chunk);
      this.#continueWith({ ...section, from: start + chunkBytes });
    }
    slice.release();
    return { bytes: plain.bytes.subarray(0, filled), release: plain.release };
  }

  /** Returns the chunk once it is complete. */
  #collect(more: Uint8Array, storedBytes: number): Uint8Array | undefined {
    this.#begun ??= takeScratch(storedBytes);
    this.#begun.bytes.set(more, this.#begunBytes);
    this.#begunBytes += more.byteLength;
    return this.#begunBytes === storedBytes ? this.#begun.bytes : undefined;
  }

  #continueWith(rest: CipherSection): void {
    this.#begun?.release();
    this.#begun = undefined;
    this.#begunBytes = 0;
    if (rest.from < rest.to) this.#sections[0] = rest;
    else this.#sections.shift();
  }
}
