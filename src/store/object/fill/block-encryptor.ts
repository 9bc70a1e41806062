/**
 * Encrypts a body in the memory of its blocks. The plaintext of one chunk collects at the end of the open block, and is
 * then replaced by its ciphertext. So an encrypted upload needs no memory besides its blocks.
 */
import { concatBytes, emptyBytes } from '../../../base/bytes.ts';
import { type ChunkEncryptor, chunkBytes } from '../../../base/encryption/chunks.ts';
import type { OpenBlock } from './open-block.ts';

export class BlockEncryptor {
  /** This many bytes at the end of the open block are still plaintext. A full block has none. */
  plainBytes = 0;
  /** The plaintext that the current chunk still lacks. */
  wantedBytes = chunkBytes;
  readonly #encryptor: ChunkEncryptor;
  readonly #onPlain: (bytes: Uint8Array) => void;
  /** The ciphertext that did not fit into the last block. It is at most as long as a salt and a tag. */
  #overflow = emptyBytes;

  /** `onPlain` gets every byte of plaintext once, in order. */
  constructor(encryptor: ChunkEncryptor, onPlain: (bytes: Uint8Array) => void) {
    this.#encryptor = encryptor;
    this.#onPlain = onPlain;
  }

  get hasOverflow(): boolean {
    return this.#overflow.byteLength > 0;
  }

  beginBlock(block: OpenBlock): void {
    const overflow = this.#overflow;
    this.#overflow = emptyBytes;
    this.#append(block, overflow);
  }

  /** Call this after appending at most `wantedBytes` of plaintext to the block. */
  notePlain(block: OpenBlock, bytes: number): void {
    this.plainBytes += bytes;
    this.wantedBytes -= bytes;
    if (this.wantedBytes === 0 || block.freeBytes === 0) this.#encrypt(block);
    if (this.wantedBytes === 0) this.wantedBytes = chunkBytes;
  }

  endBody(block: OpenBlock): void {
    this.#encrypt(block);
    for (const piece of this.#encryptor.finish()) this.#append(block, piece);
  }

  #encrypt(block: OpenBlock): void {
    const plain = block.takeBack(this.plainBytes);
    this.plainBytes = 0;
    this.#onPlain(plain);
    for (const piece of this.#encryptor.update(plain)) this.#append(block, piece);
  }

  #append(block: OpenBlock, stored: Uint8Array): void {
    const { freeBytes } = block;
    block.append(stored.subarray(0, freeBytes));
    if (stored.byteLength > freeBytes) this.#overflow = concatBytes(this.#overflow, stored.subarray(freeBytes));
  }
}
