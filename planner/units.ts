/** Quantities as people write them (`3PB`, `2TB/day`, `85%`) and as the planner prints them. */

import { byteUnits, decimalByteUnits } from '../src/base/config/value.ts';
import { CopysetError } from '../src/base/errors.ts';

/** The Julian year, and a twelfth of it. */
export const yearSec = 31_557_600;
export const monthSec = yearSec / 12;
export const daySec = 86_400;
export const bytesPerGB = 1e9;

const times = {
  ms: 1e-3,
  s: 1,
  min: 60,
  h: 3600,
  hour: 3600,
  d: daySec,
  day: daySec,
  week: 7 * daySec,
  month: monthSec,
  y: yearSec,
  year: yearSec,
};
const sizes = { ...byteUnits, ...decimalByteUnits };
const bits = { 'Mbit/s': 1e6 / 8, 'Gbit/s': 1e9 / 8 };

/** Unit -> factor to the planner's own unit: seconds, bytes, bytes per second, fractions of 1, events per year, USD. */
const units = {
  time: times,
  bytes: sizes,
  rate: { ...ratesOf(sizes), ...bits },
  share: { '%': 0.01 },
  perYear: { '/year': 1, '/y': 1, '%/year': 0.01, '%/y': 0.01 },
  usd: { '': 1, ' USD': 1, USD: 1 },
  number: { '': 1 },
  factor: { '': 1 },
} satisfies Record<string, Readonly<Record<string, number>>>;

export type Unit = keyof typeof units;

function ratesOf(amounts: Readonly<Record<string, number>>): Record<string, number> {
  const perTime = (amount: readonly [string, number]) =>
    Object.entries(times).map(([time, seconds]) => [`${amount[0]}/${time}`, amount[1] / seconds] as const);
  return Object.fromEntries(Object.entries(amounts).flatMap(perTime));
}

/** Throws `request.invalid` with an example that would be parsed. */
export function parseQuantity(given: unknown, unit: Unit, name: string): number {
  const [, number, suffix = ''] = /^(\d+(?:\.\d+)?(?:e-?\d+)?)\s*(.*)/is.exec(String(given).trim()) ?? [];
  const [, factor] = Object.entries(units[unit]).find(([name]) => name.toLowerCase() === suffix.toLowerCase()) ?? [];
  // Elsewhere Gb/s means bits, so it must not pass for GB/s.
  if (number !== undefined && factor !== undefined && !/^[kKMGT]b\//.test(suffix)) return Number(number) * factor;
  throw new CopysetError('request.invalid', `${name} is "${String(given)}"; write it like ${examples[unit]}`);
}

const examples: Readonly<Record<Unit, string>> = {
  time: '10min or 5ms',
  bytes: '3PB or 500GB',
  rate: '2TB/day, 200MB/s or 25Gbit/s',
  share: '85%',
  perYear: '1.5%/year',
  usd: '250',
  number: '12',
  factor: '2.5',
};

/** `3.73 PB`. */
export function printBytes(bytes: number): string {
  const unit = (['PB', 'TB', 'GB', 'MB', 'kB'] as const).find((each) => bytes >= sizes[each]) ?? 'B';
  return `${significant(bytes / sizes[unit])} ${unit}`;
}

/** Prints bytes per second as links are sold, such as `3.56 Gbit/s`. */
export function printBitRate(bytesPerSec: number): string {
  const unit = bytesPerSec >= bits['Gbit/s'] ? 'Gbit/s' : 'Mbit/s';
  return `${significant(bytesPerSec / bits[unit])} ${unit}`;
}

/** `10 hours`, `3.7 days`, `15 months`. */
export function printTime(seconds: number): string {
  if (seconds === yearSec) return '1 year';
  const steps = [
    ['years', 2 * yearSec, yearSec],
    ['months', 2 * monthSec, monthSec],
    ['days', 2 * daySec, daySec],
    ['hours', 2 * 3600, 3600],
    ['minutes', 120, 60],
    ['seconds', 1, 1],
  ] as const;
  const [name, , length] = steps.find(([, from]) => seconds >= from) ?? (['ms', 0, 1e-3] as const);
  return `${significant(seconds / length, 2)} ${name}`;
}

export function printShare(share: number): string {
  return `${significant(100 * share, 2)} %`;
}

/** `1 server`, `1,056 servers`. */
export function plural(count: number, noun: string): string {
  return `${printCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

export function printCount(count: number): string {
  return count.toLocaleString('en-US');
}

/** Rounded to three digits, such as `23,000 USD`. */
export function printUsd(usd: number): string {
  return `${printCount(Number(usd.toPrecision(3)))} USD`;
}

function significant(value: number, digits = 3): string {
  return printCount(value >= 10 ** digits ? Math.round(value) : Number(value.toPrecision(digits)));
}
