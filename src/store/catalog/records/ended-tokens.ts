/** One scope's used sign-in links and ended console sessions. */
import {
  defineRecord,
  keyOf,
  listField,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  uintField,
} from '../codec.ts';

const tokenFields = { id: required(1, textField), expiresAtMs: required(2, uintField) };

const fields = {
  /** The token that expires first comes first. */
  tokens: required(1, listField(recordField(defineRecord('ended token', 1, tokenFields)))),
  /** All tokens that expire up to this time count as ended, because one of them did not fit into the list. */
  throughMs: required(2, uintField),
};

export type EndedTokensRecord = RecordOf<typeof fields>;
export const endedTokensCodec = defineRecord('ended tokens', 1, fields);
export const allEndedTokens = rangeOf('endedTokens');

/** `digest` is the hash of the scope, whose name can be long. */
export function endedTokensKey(digest: Uint8Array): Uint8Array {
  return keyOf('endedTokens', digest);
}
