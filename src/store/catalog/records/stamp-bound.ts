/**
 * An upper bound for the stamps that a node has used. Only that node writes it, so nodes do not conflict. It is never
 * lowered or deleted, because another node may get the same number. See ../stamps.ts.
 */
import { uintField } from '../codec/fields.ts';
import { keyOf, rangeOf, uint16Key } from '../codec/keys.ts';
import { defineRecord, required } from '../codec/record.ts';

export const stampBoundCodec = defineRecord('stamp bound', 1, { below: required(1, uintField) });
export const allStampBounds = rangeOf('stampBound');

export function stampBoundKey(nodeNumber: number): Uint8Array {
  return keyOf('stampBound', uint16Key(nodeNumber));
}
