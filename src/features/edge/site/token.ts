/** The token with which an edge finds its site and proves who it is. */
import { printChecked, readChecked } from '../../../base/encryption/checked-text.ts';
import { deriveKey } from '../../../base/encryption/cipher.ts';
import { CopysetError } from '../../../base/errors.ts';
import { defineRecord, idField, listField, type RecordOf, required, textField } from '../../../store/catalog/codec.ts';
import type { EdgeSecret } from '../reader-key.ts';

const fields = {
  id: required(1, idField<string>()),
  name: required(2, textField),
  secret: required(3, textField),
  addresses: required(4, listField(textField)),
};

export type EdgeToken = RecordOf<typeof fields>;

const codec = defineRecord('edge token', 1, fields);
const prefix = 'copyset-edge-';

export function printToken(token: EdgeToken): string {
  return printChecked(prefix, codec.encode(token));
}

/** Throws `request.invalid` if the text is damaged. */
export function parseToken(text: string): EdgeToken {
  const bytes = readChecked(prefix, text);
  if (bytes !== undefined) return codec.decode(bytes);
  const advice = `Copy the whole text that \`copyset edge add\` prints, from "${prefix}" on`;
  throw new CopysetError('request.invalid', `This is not a complete token. ${advice}`);
}

/** The identity and the pre-shared key with which the edge calls its upstream. */
export function linkKeyOf({ id, secret }: EdgeSecret): { readonly identity: string; readonly key: Uint8Array } {
  return { identity: `edge-${id}`, key: deriveKey(secret, 'copyset edge link v1') };
}
