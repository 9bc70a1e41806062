/**
 * Encrypts a stream of bytes so that any range can be decrypted and authenticated on its own. The stream is cut into
 * chunks of 64 KiB, and the last one may be shorter. Each chunk is stored with this layout:
 *
 *     salt        12 bytes, random and the same in all chunks of the stream
 *     ciphertext  AES-256-GCM, as long as the plaintext
 *     tag         16 bytes
 *
 * The nonce is the salt XOR the chunk's index, as in TLS 1.3 (RFC 8446, section 5.3). The stream's number is associated
 * data. A chunk therefore decrypts only at its own position. Every chunk repeats the salt, so that reading a range
 * needs no second read for a header. docs/formats/encryption.md describes the format.
 */
import { type CipherGCM, createCipheriv, createDecipheriv, createSecretKey } from 'node:crypto';
import { memoize } from '../collections/memoize.ts';
import { CopysetError } from '../errors.ts';
import { freeIfWhole } from '../memory/block-memory.ts';
import type { Random } from '../random.ts';
import { KiB } from '../units.ts';

const algorithm = 'aes-256-gcm';
const saltBytes = 12;
const tagBytes = 16;

export const chunkBytes = 64 * KiB;
export const storedChunkBytes = saltBytes + chunkBytes + tagBytes;

/** The size of an encrypted stream with this much plaintext. */
export function encryptedBytes(plainBytes: number): number {
  return plainBytes + Math.ceil(plainBytes / chunkBytes) * (saltBytes + tagBytes);
}

/** Several streams may share a key. Their `number` is from 0 to 65,535. */
export type ChunkStream = { readonly key: Uint8Array; readonly number: number };

/** Encrypts one stream. It keeps no reference to the bytes that it is given. */
export class ChunkEncryptor {
  readonly #stream: ChunkStream;
  readonly #salt: Uint8Array;
  #cipher: CipherGCM | undefined;
  #bytes = 0;

  constructor(stream: ChunkStream, random: Random) {
    this.#stream = stream;
    this.#salt = random.bytes(saltBytes);
  }

  /**
   * Yields the stored bytes that follow from the next plaintext. Each piece is valid only until the next one. Plaintext
   * that lies within one chunk is read before the first piece, so the pieces may overwrite it.
   */
  *update(plain: Uint8Array): Generator<Uint8Array> {
    for (let at = 0; at < plain.byteLength;) {
      const beginsChunk = this.#cipher === undefined;
      if (this.#cipher === undefined) {
        const nonce = nonceOf(this.#salt, this.#bytes / chunkBytes);
        this.#cipher = createCipheriv(algorithm, keyObjectOf(this.#stream.key), nonce).setAAD(labelOf(this.#stream));
      }
      const piece = plain.subarray(at, at + chunkBytes - (this.#bytes % chunkBytes));
      at += piece.byteLength;
      this.#bytes += piece.byteLength;
      const encrypted = this.#cipher.update(piece);
      if (beginsChunk) yield this.#salt;
      yield encrypted;
      freeIfWhole(encrypted);
      if (this.#bytes % chunkBytes === 0) yield* this.finish();
    }
  }

  /** Yields the end of the last chunk. */
  *finish(): Generator<Uint8Array> {
    const cipher = this.#cipher;
    if (cipher === undefined) return;
    this.#cipher = undefined;
    cipher.final();
    yield cipher.getAuthTag();
  }
}

/** Returns the plaintext of a whole chunk. Throws `format.damaged` unless it is the chunk at `index` in the stream. */
export function decryptChunk(stream: ChunkStream, index: number, stored: Uint8Array): Uint8Array {
  const nonce = nonceOf(stored.subarray(0, saltBytes), index);
  const decipher = createDecipheriv(algorithm, keyObjectOf(stream.key), nonce, { authTagLength: tagBytes });
  const plain = decipher
    .setAAD(labelOf(stream))
    .setAuthTag(stored.subarray(-tagBytes))
    .update(stored.subarray(saltBytes, -tagBytes));
  try {
    decipher.final();
  } catch (cause) {
    throw new CopysetError('format.damaged', `encrypted chunk ${index} is not authentic`, { cause });
  }
  return plain;
}

const keyObjectOf = memoize((key: Uint8Array) => createSecretKey(key));

function nonceOf(salt: Uint8Array, index: number): Uint8Array {
  const nonce = Buffer.from(salt);
  nonce.writeInt32BE(nonce.readInt32BE(saltBytes - 4) ^ index, saltBytes - 4);
  return nonce;
}

function labelOf({ number }: ChunkStream): Uint8Array {
  return Uint8Array.of(number >> 8, number & 0xff);
}
