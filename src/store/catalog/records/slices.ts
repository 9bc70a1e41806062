/** The number of slices in which garbage is collected. Without this record, there is one. */
import { defineRecord, keyOf, required, uintField } from '../codec.ts';

export const slicesCodec = defineRecord('slices', 1, { count: required(1, uintField) });

export const slicesKey = Uint8Array.from(keyOf('slices'));
