/** The text form of invitations, tokens and keys that people copy from one terminal to another. */
import { concatBytes, equalBytes } from '../bytes.ts';
import type { Random } from '../random.ts';
import { deriveKey } from './cipher.ts';

const checksumBytes = 4;
const keyBytes = 32;
const keyCharacters = ((keyBytes + checksumBytes) * 4) / 3;

/** Prints bytes with a checksum, as a word that people can copy. */
export function printChecked(start: string, bytes: Uint8Array): string {
  return start + Buffer.from(concatBytes(bytes, checksumOf(bytes))).toString('base64url');
}

/** Ignores white space, which terminals and mail programs add. Returns undefined if the text is damaged. */
export function readChecked(start: string, given: string): Uint8Array | undefined {
  const text = given.replaceAll(/\s/g, '');
  const all = new Uint8Array(Buffer.from(text.slice(start.length), 'base64url'));
  const bytes = all.slice(0, -checksumBytes);
  return text.startsWith(start) && equalBytes(all.slice(-checksumBytes), checksumOf(bytes)) ? bytes : undefined;
}

type KeyKind = 'site' | 'master' | 'backup';

export function newCheckedKey(kind: KeyKind, random: Random): string {
  return printChecked(`copyset-${kind}-key-`, random.bytes(keyBytes));
}

/** A key that another tool has generated has no checksum, so it counts as damaged only if it was zeroed. */
export function isDamagedKey(kind: KeyKind, key: string): boolean {
  const prefix = `copyset-${kind}-key-`;
  // A valid checksum shows that a key is one of Copyset's even if its prefix is damaged.
  const bytes = readChecked('', key.slice(-keyCharacters));
  return bytes === undefined ? key.includes(prefix) || key.includes('\0') : key !== printChecked(prefix, bytes);
}

function checksumOf(bytes: Uint8Array): Uint8Array {
  return deriveKey(Buffer.from(bytes).toString('hex'), 'copyset invitation checksum v1').slice(0, checksumBytes);
}
