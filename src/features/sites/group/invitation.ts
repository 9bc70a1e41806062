/** The text of an invitation. It has everything that a site needs to call the group's home once. */
import { printChecked, readChecked } from '../../../base/encryption/checked-text.ts';
import { CopysetError } from '../../../base/errors.ts';
import { bytesField, defineRecord, idField, type RecordOf, required, textField } from '../../../store/catalog/codec.ts';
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

export function printInvitation(invitation: Invitation): string {
  return printChecked(prefix, codec.encode(invitation));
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
