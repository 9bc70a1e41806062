/**
 * Encrypts the files of a repository with AES-256-GCM. Each file has its own key, which is derived from the secret and
 * the file's random name. A name is never used for other content, so a counter is a safe nonce.
 */
import {
  type Cipheriv,
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  type Decipheriv,
  type KeyObject,
} from 'node:crypto';
import { copyInto } from '../../../base/bytes.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError } from '../../../base/errors.ts';
import { freeMemory } from '../../../base/memory/block-memory.ts';
import { KiB } from '../../../base/units.ts';

export const tagBytes = 16;
/** The secret is not stretched, so it must be random and long. */
const minSecretLength = 32;
const sliceBytes = 64 * KiB;

export class Keys {
  /** Identifies the secret, so that a wrong one can be told from damage. */
  readonly id: Uint8Array;
  readonly #secret: string;

  constructor(secret: string) {
    if (secret.length < minSecretLength)
      throw new CopysetError('request.invalid', `A backup key needs at least ${minSecretLength} random characters`);
    this.id = deriveKey(secret, 'id of a backup key').subarray(0, 8);
    this.#secret = secret;
  }

  of(file: string): FileKey {
    return new FileKey(deriveKey(this.#secret, `backup file ${file}`));
  }
}

export class FileKey {
  /** Node creates a cipher much faster from a `KeyObject` than from bytes. */
  readonly #key: KeyObject;

  constructor(key: Uint8Array) {
    this.#key = createSecretKey(key);
  }

  /**
   * Returns the ciphertext and the tag. `counter` must be unique in the file. `label` is authenticated, too. `into` is
   * a buffer for the ciphertext, of the size of the text.
   */
  seal(text: Uint8Array, counter: number, label: Uint8Array, into?: Uint8Array): [Uint8Array, Uint8Array] {
    const cipher = createCipheriv('aes-256-gcm', this.#key, nonceOf(counter)).setAAD(label);
    const encrypted = transform(cipher, text, into);
    cipher.final();
    return [encrypted, cipher.getAuthTag()];
  }

  /** Returns undefined unless the bytes are exactly what `seal` has returned. `isInPlace` overwrites them. */
  open(sealed: Uint8Array, counter: number, label: Uint8Array, isInPlace = false): Uint8Array | undefined {
    if (sealed.byteLength < tagBytes) return undefined;
    const decipher = createDecipheriv('aes-256-gcm', this.#key, nonceOf(counter), { authTagLength: tagBytes });
    decipher.setAAD(label).setAuthTag(sealed.subarray(-tagBytes));
    const encrypted = sealed.subarray(0, -tagBytes);
    const text = transform(decipher, encrypted, isInPlace ? encrypted : undefined);
    try {
      decipher.final();
    } catch {
      return undefined; // `final` throws if the tag does not match
    }
    return new Uint8Array(text.buffer, text.byteOffset, text.byteLength);
  }
}

/**
 * `update` allocates its result, and fresh memory from the kernel costs more than the cipher itself. Small results that
 * are freed at once reuse the same memory.
 */
function transform(cipher: Cipheriv | Decipheriv, input: Uint8Array, into: Uint8Array | undefined): Uint8Array {
  if (into === undefined) return cipher.update(input);
  for (let at = 0; at < input.byteLength; at += sliceBytes) {
    const slice = cipher.update(input.subarray(at, at + sliceBytes));
    copyInto(into, slice, at);
    if (slice.byteLength === slice.buffer.byteLength) freeMemory(slice.buffer);
  }
  return into;
}

function nonceOf(counter: number): Uint8Array {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(counter, 6, 6);
  return nonce;
}
