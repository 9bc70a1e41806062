/** Medians and percentiles, and how numbers are printed. */

/** The smallest value that at least this share of the values does not exceed; NaN if there are none. */
export function percentile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((left, right) => left - right);
  return sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)] ?? Number.NaN;
}

export function median(values: readonly number[]): number {
  return percentile(values, 0.5);
}

/** Ignores missing values; undefined if all are missing. */
export function medianOf(values: readonly (number | null | undefined)[]): number | undefined {
  const known = values.filter((value) => typeof value === 'number');
  return known.length === 0 ? undefined : median(known);
}

export function formatFixed(value: number | undefined, digits: number): string {
  return value === undefined ? '-' : value.toFixed(digits);
}

export function formatWhole(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}

/** For values that were measured in pairs: the median of their ratios, and the range. */
export function formatRatios(values: readonly number[], others: readonly number[]): string {
  const ratios = values.map((value, at) => value / (others[at] ?? Number.NaN));
  return `${median(ratios).toFixed(2)} (${Math.min(...ratios).toFixed(2)} .. ${Math.max(...ratios).toFixed(2)})`;
}
