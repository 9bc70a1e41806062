/**
 * Authenticated encryption of small values with AES-256-GCM. An encrypted value has this layout:
 *
 *     nonce       12 bytes
 *     tag         16 bytes
 *     ciphertext  as long as the plaintext
 */
import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto';
import { concatBytes } from '../bytes.ts';
import type { Random } from '../random.ts';

const algorithm = 'aes-256-gcm';
const nonceBytes = 12;
const tagBytes = 16;

/** Derives a 256-bit key from the secret with HKDF. Each `purpose` gives an independent key. */
export function deriveKey(secret: string, purpose: string): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', secret, '', purpose, 32));
}

/** Encrypts `text`. The label is authenticated but not stored, so the same label must be passed to `decrypt`. */
export function encrypt(
  key: Uint8Array,
  { text, label, random }: { readonly text: Uint8Array; readonly label: Uint8Array; readonly random: Random },
): Uint8Array {
  const nonce = random.bytes(nonceBytes);
  const cipher = createCipheriv(algorithm, key, nonce).setAAD(label);
  const encrypted = concatBytes(cipher.update(text), cipher.final());
  return concatBytes(nonce, cipher.getAuthTag(), encrypted);
}

/** Returns the plaintext, or undefined if the key or the label is wrong or the bytes were modified. */
export function decrypt(key: Uint8Array, sealed: Uint8Array, label: Uint8Array): Uint8Array | undefined {
  const nonce = sealed.subarray(0, nonceBytes);
  const tag = sealed.subarray(nonceBytes, nonceBytes + tagBytes);
  if (tag.byteLength < tagBytes) return undefined;
  const decipher = createDecipheriv(algorithm, key, nonce, { authTagLength: tagBytes }).setAAD(label).setAuthTag(tag);
  const text = decipher.update(sealed.subarray(nonceBytes + tagBytes));
  try {
    return concatBytes(text, decipher.final());
  } catch {
    return undefined; // `final` throws if the tag does not match
  }
}
