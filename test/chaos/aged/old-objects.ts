/** The objects of an aged store. They share the blocks of a few real ones, and each follows from its number. */
import { dayMs } from '../../../src/base/units.ts';

export const templateCount = 200;
export const templatePrefix = 'models/';

/** A rule deletes the objects below this prefix after this many days. */
export const expiry = { prefix: 'logs/', days: 365 };

export function templateKey(number: number): string {
  return `${templatePrefix}${String(number).padStart(4, '0')}`;
}

/**
 * The objects are up to two years old. None is close to the expiry age of the rule, which covers about one object in a
 * hundred.
 */
export function oldObject(number: number, agedAtMs: number) {
  const days = 20 + 30 * (number % 24);
  const isLog = number % 101 === 0;
  return {
    key: `${isLog ? expiry.prefix : 'data/'}${Math.floor(number / 1000)}/${number}`,
    template: number % templateCount,
    modifiedAtMs: agedAtMs - days * dayMs,
    isDue: isLog && days > expiry.days,
  };
}
