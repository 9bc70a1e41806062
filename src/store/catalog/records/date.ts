/** The last date that the store has accepted. maintenance/store-date.ts explains its purpose. */
import { defineRecord, keyOf, type RecordOf, required, uintField } from '../codec.ts';

const fields = {
  atMs: required(1, uintField),
  /** The largest number of clocks that have agreed with this record. */
  witnesses: required(2, uintField),
  /** How often an operator has confirmed the date. */
  confirmations: required(3, uintField),
};

export type DateRecord = RecordOf<typeof fields>;
export const dateCodec = defineRecord('date', 1, fields);

export const dateKey = keyOf('date');
