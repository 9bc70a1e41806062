/**
 * Long tests can run in part: `COPYSET_LONG_SHARE=2%` scales their number of rounds, so that every CI run includes a
 * small share of them.
 */

/** Returns a fraction between 0 and 1. */
export function parseShare(text: string | undefined): number {
  const percent = /^(\d+(?:\.\d+)?)%$/.exec(text ?? '100%')?.[1];
  const share = Number(percent) / 100;
  if (!(share > 0 && share <= 1)) throw new Error(`COPYSET_LONG_SHARE is "${text}"; give a percentage like 2%`);
  return share;
}

/** The number of rounds to run now: the share of `full`, but at least `least`. */
export function shareOf(full: number, least = 1): number {
  return Math.max(least, Math.round(full * parseShare(process.env.COPYSET_LONG_SHARE)));
}

/** Tests that cannot run in part, or whose share would only repeat a short test, are skipped unless this is true. */
export const isFullRun = shareOf(100) === 100;
