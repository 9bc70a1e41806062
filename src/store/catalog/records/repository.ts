/** What a store remembers about one repository of backups. See backup/write-access.ts. */
import { idField, textField, uintField } from '../codec/fields.ts';
import { keyOf, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';

const fields = {
  /** Every job that changes the repository writes a new token, and so fences out the job before it. */
  token: required(1, idField<string>()),
  /** The next three fields say which state of the catalog the last snapshot has. Without them, the next is a base. */
  snapshot: optional(2, textField),
  revision: optional(3, uintField),
  incarnation: optional(4, textField),
  /** A digest of the list of packs. If the repository has other packs, the next snapshot checks all of its blocks. */
  packs: optional(5, textField),
};

export type RepositoryRecord = RecordOf<typeof fields>;
export const repositoryCodec = defineRecord('repository', 1, fields);

export function repositoryKey(url: string): Uint8Array {
  return keyOf('repository', textKey(url));
}
