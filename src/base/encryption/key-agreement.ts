/** Lets two parties compute the same key from their own secret and the other's public key (X25519, RFC 7748). */
import { createPrivateKey, createPublicKey, diffieHellman, type KeyObject } from 'node:crypto';
import { deriveKey } from './cipher.ts';

/** The bytes that precede a raw X25519 key in PKCS #8 (RFC 8410). */
const privateKeyPrefix = Buffer.from('302e020100300506032b656e04220420', 'hex');

/** Returns the public key that belongs to the secret, as DER. */
export function publicKeyOf(secret: string): Uint8Array {
  return new Uint8Array(createPublicKey(privateKeyOf(secret)).export({ type: 'spki', format: 'der' }));
}

/** Returns a key of 32 bytes. Throws if `otherKey` is not a valid public key. */
export function agreeOnKey(secret: string, otherKey: Uint8Array): Uint8Array {
  const publicKey = createPublicKey({ key: Buffer.from(otherKey), type: 'spki', format: 'der' });
  const shared = diffieHellman({ privateKey: privateKeyOf(secret), publicKey });
  return deriveKey(shared.toString('hex'), 'copyset agreed key v1');
}

function privateKeyOf(secret: string): KeyObject {
  const key = Buffer.concat([privateKeyPrefix, deriveKey(secret, 'copyset private key v1')]);
  return createPrivateKey({ key, type: 'pkcs8', format: 'der' });
}
