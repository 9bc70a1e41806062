/** The figures of one store, and the table that compares two stores. */

import { formatWhole } from '../../test/support/statistics.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import type { Meter } from './meter.ts';
import type { Store } from './store.ts';

/** A figure with `isCompared` should be at most twice as high in the large store as in the small one. */
export type Figure = { readonly name: string; readonly value: number; readonly isCompared?: boolean };

/** All measurements of one store share these parts. `size` counts its objects, or the blocks of its volume. */
export type Trial = {
  readonly store: Store;
  readonly size: number;
  readonly meter: Meter;
  readonly isQuick: boolean;
  readonly signal: AbortSignal;
  readonly record: (...figures: readonly Figure[]) => void;
};

export type Result = { readonly size: number; readonly figures: readonly Figure[] };

export function formatValue(value: number | undefined): string {
  if (value === undefined) return '';
  return value >= 100 ? formatWhole(value) : String(Number(value.toPrecision(2)));
}

export function compare(small: Result, large: Result, unit: string): string {
  const rows = large.figures.map(({ name, value, isCompared }) => {
    const other = small.figures.find((each) => each.name === name)?.value;
    return [name, formatValue(other), formatValue(value), isCompared && other ? (value / other).toFixed(2) : ''];
  });
  return markdownTable(['', `${formatWhole(small.size)} ${unit}`, `${formatWhole(large.size)} ${unit}`, 'ratio'], rows);
}
