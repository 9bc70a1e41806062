/** The text form of invitations, tokens and keys that people copy from one terminal to another. */
import { concatBytes, equalBytes } from '../bytes.ts';
import { deriveKey } from './cipher.ts';

const checksumBytes = 4;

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

function checksumOf(bytes: Uint8Array): Uint8Array {
  return deriveKey(Buffer.from(bytes).toString('hex'), 'copyset invitation checksum v1').slice(0, checksumBytes);
}
