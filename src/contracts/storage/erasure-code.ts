/** Erasure codes such as 4+2: their names, the ids of their placement classes, and which sites can hold them. */
import { assert } from '../../base/assert.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ClassId } from './block-address.ts';

/** A block is cut into `data` fragments (k), and gets `parity` more (m). Any k of them restore it. */
export type ErasureCode = { readonly data: number; readonly parity: number };

const minParity = 2;
const maxParity = 4;
const maxData = 12;
const firstCodedClass = 0x8000;

/** The number of classes that one code can have, one for each kind of volume. */
export const classesPerCode = 16;

/** Every code that a store accepts. */
export const allCodes: readonly ErasureCode[] = numbersBetween(minParity, maxParity).flatMap((parity) =>
  numbersBetween(parity, maxData).map((data) => ({ data, parity })),
);

function numbersBetween(first: number, last: number): number[] {
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
}

/** Reads a code such as `4+2`. Throws `request.invalid` unless it is one of `allCodes`. */
export function parseCode(text: string): ErasureCode {
  const code = allCodes.find((each) => printCode(each) === text);
  if (code !== undefined) return code;
  throw new CopysetError(
    'request.invalid',
    `"${text}" is not an erasure code. Write DATA+PARITY, for example 4+2 or 8+3. PARITY is from ${minParity} to ` +
      `${maxParity}, and DATA is from PARITY to ${maxData}.`,
  );
}

export function printCode({ data, parity }: ErasureCode): string {
  return `${data}+${parity}`;
}

export function fragmentCount({ data, parity }: ErasureCode): number {
  return data + parity;
}

/** The bytes on disk for each byte of a large block. */
export function spaceFactor(code: ErasureCode): number {
  return fragmentCount(code) / code.data;
}

/**
 * Returns the id of a coded class. `variant` tells the classes of one code apart. The id contains the code, because a
 * restored catalog could give a counted id to two codes, whose fragments would then have the same addresses.
 */
export function codedClassId({ data, parity }: ErasureCode, variant = 0): ClassId {
  assert(variant >= 0 && variant < classesPerCode, 'the variant of a code fits its four bits');
  return firstCodedClass + 256 * data + 16 * parity + variant;
}

export function isCodedClass(classId: ClassId): boolean {
  return classId >= firstCodedClass;
}

/** Returns undefined for a class of whole copies. */
export function codeOfClass(classId: ClassId): ErasureCode | undefined {
  return isCodedClass(classId) ? { data: (classId >> 8) & 0x7f, parity: (classId >> 4) & 0xf } : undefined;
}

/**
 * Whether a site can hold the code safely. Each fragment needs its own disk. With several nodes, none may get more than
 * m-1 fragments of a block, so that the block survives a node and one more disk.
 */
export function codeFits(code: ErasureCode, disksPerNode: readonly number[]): boolean {
  const limit = disksPerNode.length === 1 ? fragmentCount(code) : code.parity - 1;
  return disksPerNode.reduce((slots, disks) => slots + Math.min(disks, limit), 0) >= fragmentCount(code);
}

/** These codes balance space against the cost of repair. Each is preferred to the ones after it. */
const usualCodes = ['8+3', '4+2', '5+3', '5+4', '3+2', '4+3', '3+3', '4+4', '2+2'].map(parseCode);

/** Returns a good code that fits the site, or undefined if no code does. */
export function suggestCode(disksPerNode: readonly number[]): ErasureCode | undefined {
  // A code as wide as 8+3 should leave a node or a disk on which lost fragments can be rebuilt.
  const domains = disksPerNode.length === 1 ? (disksPerNode[0] as number) : disksPerNode.length;
  return usualCodes.find((code) => codeFits(code, disksPerNode) && (code.data < 8 || domains > fragmentCount(code)));
}
