/** The text of an invitation. It has everything that a site needs to call the group's home once. */
import { concatBytes, equalBytes } from '../../../base/bytes.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError } from '../../../base/errors.ts';
import { bytesField, idField, textField } from '../../../store/catalog/codec/fields.ts';
import { defineRecord, type RecordOf, required } from '../../../store/catalog/codec/record.ts';
import { addressesField } from './messages.ts';

const fields = {
  groupId: required(1, idField<string>()),
  id: required(2, idField<string>()),
  key: required(3, bytesField),
  /** The name and some addresses of the group's home. */
  home: required(4, textField),
  addresses: required(5, addressesField),
};

export type Invitation = RecordOf<typeof fields>;

const codec = defineRecord('invitation', 1, fields);
const prefix = 'copyset-invitation-';
const checksumBytes = 4;

export function printInvitation(invitation: Invitation): string {
  return printChecked(prefix, codec.encode(invitation));
}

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

/** Throws `request.invalid` if the text is damaged. */
export function parseInvitation(given: string): Invitation {
  const bytes = readChecked(prefix, given);
  if (bytes !== undefined) return codec.decode(bytes);
  throw new CopysetError(
    'request.invalid',
    `This is not a complete invitation. Copy the whole text that \`copyset site invite\` prints, from "${prefix}" on`,
  );
}

function checksumOf(bytes: Uint8Array): Uint8Array {
  return deriveKey(Buffer.from(bytes).toString('hex'), 'copyset invitation checksum v1').slice(0, checksumBytes);
}
