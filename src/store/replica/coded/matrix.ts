/**
 * The arithmetic of the Reed-Solomon code: GF(256) with the polynomial 0x11d, and ISA-L's Cauchy matrix. Stored parity
 * depends on both, so they must never change.
 */
import { assert } from '../../../base/assert.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';

/** The coefficient of each input in one output. */
export type Row = readonly number[];

export function times(left: number, right: number): number {
  let product = 0;
  for (let bits = right, term = left; bits > 0; bits >>= 1) {
    if (bits & 1) product ^= term;
    term = (term << 1) ^ (term & 0x80 ? 0x11d : 0);
  }
  return product;
}

function inverse(value: number): number {
  assert(value > 0 && value < 256, 'only a byte other than zero has an inverse');
  let candidate = 1;
  while (times(value, candidate) !== 1) candidate++;
  return candidate;
}

/** The coefficients with which a fragment is computed from the k data fragments. */
function rowOf(k: number, index: number): number[] {
  return Array.from({ length: k }, (_, column) => (index < k ? Number(index === column) : inverse(index ^ column)));
}

const recentRows = new BoundedMap<string, readonly Row[]>(1024);

/** Returns the coefficients with which each fragment of `wanted` is computed from the k different fragments `known`. */
export function rowsFor(known: readonly number[], wanted: readonly number[]): readonly Row[] {
  const key = `${known.join()} ${wanted.join()}`;
  const recent = recentRows.get(key);
  if (recent !== undefined) return recent;
  const k = known.length;
  const toData = invert(known.map((index) => rowOf(k, index)));
  const zeros: Row = known.map(() => 0);
  const rows = wanted.map((index) =>
    rowOf(k, index).reduce((sum, factor, at) => plusMultiple(sum, factor, toData[at] as Row), zeros),
  );
  recentRows.set(key, rows);
  return rows;
}

function plusMultiple(row: Row, factor: number, other: Row): Row {
  return row.map((value, column) => value ^ times(factor, other[column] as number));
}

/** Inverts a square matrix by Gauss-Jordan elimination. */
function invert(matrix: readonly Row[]): Row[] {
  const size = matrix.length;
  let rows: Row[] = matrix.map((row, at) => [...row, ...rowOf(size, at)]);
  for (let column = 0; column < size; column++) {
    const pivotAt = rows.findIndex((row, at) => at >= column && row[column] !== 0);
    const found = rows[pivotAt];
    assert(found !== undefined, 'any k different fragments determine the block');
    const scale = inverse(found[column] as number);
    const pivot = found.map((value) => times(value, scale));
    rows[pivotAt] = rows[column] as Row;
    rows = rows.map((row, at) => (at === column ? pivot : plusMultiple(row, row[column] as number, pivot)));
  }
  return rows.map((row) => row.slice(size));
}
