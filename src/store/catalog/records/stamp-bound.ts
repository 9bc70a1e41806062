/**
 * An upper bound for the stamps that a node has used. Only that node writes it, so nodes do not conflict. It is never
 * lowered or deleted, because another node may get the same number. See ../stamps.ts.
 */
import { defineRecord, keyOf, rangeOf, required, uint16Key, uintField } from '../codec.ts';

export const stampBoundCodec = defineRecord('stamp bound', 1, { below: required(1, uintField) });
export const allStampBounds = rangeOf('stampBound');

export function stampBoundKey(nodeNumber: number): Uint8Array {
  return keyOf('stampBound', uint16Key(nodeNumber));
}
