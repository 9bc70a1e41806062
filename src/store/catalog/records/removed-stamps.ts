/**
 * The id of a permanently deleted version must never be used again, even if the server restarts with an earlier system
 * time. This record therefore stores an upper bound for the stamps of deleted versions.
 */
import { uintField } from '../codec/fields.ts';
import { keyOf } from '../codec/keys.ts';
import { defineRecord, required } from '../codec/record.ts';

/** `below` is greater than the stamps of all deleted versions that had an id. */
const fields = { below: required(1, uintField) };

export const removedStampsCodec = defineRecord('removed stamps', 1, fields);
export const removedStampsKey = keyOf('removed');
