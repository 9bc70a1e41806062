/** Sums, roots and quantiles: the arithmetic that the formulas share. */
import { assert } from '../../src/base/assert.ts';

/** The element at `index`, asserted to exist. */
export function at<T>(list: ArrayLike<T>, index: number): T {
  assert(index >= 0 && index < list.length, `index ${index} of a list of ${list.length}`);
  return list[index] as T;
}

/** [0, 1, ..., length - 1]. */
export function range(length: number): number[] {
  return Array.from({ length }, (_, index) => index);
}

export function sum(values: Iterable<number>): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}

export function sumOf<T>(list: readonly T[], term: (element: T, index: number) => number): number {
  return list.reduce((total, element, index) => total + term(element, index), 0);
}

/** The k-th smallest, k from 1. */
export function kthSmallest(values: readonly number[], k: number): number {
  return at(
    [...values].sort((left, right) => left - right),
    k - 1,
  );
}

/** The index of the smallest value, the lowest index among equals. */
export function indexOfSmallest(values: readonly number[]): number {
  return values.reduce((best, value, index) => (value < at(values, best) ? index : best), 0);
}

const maxHalvings = 200;
const maxDoublings = 2000;

/** The smallest x in [low, high] with `reached(x)`, where `reached` is false first and true from some point on. */
export function bisect(reached: (x: number) => boolean, low: number, high: number, halvings = maxHalvings): number {
  let below = low;
  let above = high;
  for (let halving = 0; halving < halvings; halving++) {
    const middle = below + (above - below) / 2;
    if (middle <= below || middle >= above) break;
    if (reached(middle)) above = middle;
    else below = middle;
  }
  return above;
}

/** The same on [0, infinity): doubles from `start` until reached, then bisects. */
export function bisectUpwards(reached: (x: number) => boolean, start = 1): number {
  let high = start;
  for (let doubling = 0; !reached(high); doubling++) {
    assert(doubling < maxDoublings, 'a monotone condition is never reached');
    high *= 2;
  }
  return bisect(reached, 0, high);
}

export function mean(values: readonly number[]): number {
  return sum(values) / values.length;
}

function ascending(values: Iterable<number>): number[] {
  return [...values].sort((left, right) => left - right);
}

/** The q-quantile of ascending values, linear between neighbours (type 7 of Hyndman and Fan). */
export function quantileOfSorted(sorted: ArrayLike<number>, q: number): number {
  const position = q * (sorted.length - 1);
  const below = Math.floor(position);
  const low = at(sorted, below);
  return below + 1 < sorted.length ? low + (position - below) * (at(sorted, below + 1) - low) : low;
}

export function median(values: readonly number[]): number {
  return quantileOfSorted(ascending(values), 0.5);
}
