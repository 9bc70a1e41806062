/** The number of slices in which garbage is collected. Without this record, there is one. */
import { uintField } from '../codec/fields.ts';
import { keyOf } from '../codec/keys.ts';
import { defineRecord, required } from '../codec/record.ts';

export const slicesCodec = defineRecord('slices', 1, { count: required(1, uintField) });

export const slicesKey = Uint8Array.from(keyOf('slices'));
