/** The damage in a shared catalog. The record exists from a finding until a verification finds nothing. */
import { defineRecord, keyOf, listField, required, textField } from '../codec.ts';

export const damageCodec = defineRecord('damage', 1, { problems: required(1, listField(textField)) });

export const damageKey = Uint8Array.from(keyOf('damage'));
