/** Describes copies and erasure codes in the same terms, so that one calculation serves both. */

import { KiB } from '../src/base/units.ts';
import { type ErasureCode, fragmentCount, printCode, spaceFactor } from '../src/contracts/storage/erasure-code.ts';
import type { Values } from './inputs.ts';

/** A number of copies, or an erasure code. */
export type Redundancy = number | ErasureCode;

/** The store does not divide a smaller block, which therefore takes the space of m+1 copies. */
const minDividedBytes = 128 * KiB;

export function isCode(redundancy: Redundancy): redundancy is ErasureCode {
  return typeof redundancy !== 'number';
}

/** The number of disks that hold a part of each block. */
export function slotsOf(redundancy: Redundancy): number {
  return isCode(redundancy) ? fragmentCount(redundancy) : redundancy;
}

/** The number of a block's disks that may be lost. */
export function sparesOf(redundancy: Redundancy): number {
  return isCode(redundancy) ? redundancy.parity : redundancy - 1;
}

/** The bytes on disks for each byte of data. */
export function spaceOf(redundancy: Redundancy, { objectSize }: Values): number {
  return isCode(redundancy) && objectSize >= minDividedBytes ? spaceFactor(redundancy) : sparesOf(redundancy) + 1;
}

/** The share of a partition's data that each of its disks holds. */
export function shareOfSlot(redundancy: Redundancy, values: Values): number {
  return spaceOf(redundancy, values) / slotsOf(redundancy);
}

/** Returns `3 copies` or `8+3 fragments`. */
export function printRedundancy(redundancy: Redundancy): string {
  if (isCode(redundancy)) return `${printCode(redundancy)} fragments`;
  return redundancy === 1 ? '1 copy' : `${redundancy} copies`;
}
