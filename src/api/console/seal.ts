/** Encrypts what the console gives to browsers and expects back, so that no node has to store it. */
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { decrypt, deriveKey, encrypt } from '../../base/encryption/cipher.ts';
import type { ConsoleDependencies } from './dependencies.ts';

/** Returns base64url. `label` says what the text is for, and only the same label opens it. */
export function seal(deps: Pick<ConsoleDependencies, 'secret' | 'random'>, text: string, label: string): string {
  const sealed = encrypt(keyOf(deps), { text: utf8(text), label: utf8(label), random: deps.random });
  return Buffer.from(sealed).toString('base64url');
}

/** Returns undefined unless this site has sealed the text with this label. */
export function unseal(deps: Pick<ConsoleDependencies, 'secret'>, sealed: string, label: string): string | undefined {
  const bytes = decrypt(keyOf(deps), Buffer.from(sealed, 'base64url'), utf8(label));
  return bytes && fromUtf8(bytes);
}

function keyOf({ secret }: Pick<ConsoleDependencies, 'secret'>): Uint8Array {
  return deriveKey(secret(), 'copyset console v1');
}
