/** Servers give times by their own clocks. The test knows how it has set those, and so can translate them. */
import type { Host } from '../backends/backend.ts';
import { now } from '../timeline.ts';

type Clocks = readonly Pick<Host, 'clockSettings'>[];

/** Programs notice a new setting within this time. */
const noticeMs = 2_500;

/** The periods in which a program may have read a wrong time. */
function wrongPeriods(hosts: Clocks) {
  return hosts.flatMap(({ clockSettings }) =>
    clockSettings
      .map(({ atMs, aheadMs }, at) => {
        const toMs = (clockSettings[at + 1]?.atMs ?? Infinity) + noticeMs;
        return { aheadMs, fromMs: atMs, toMs };
      })
      .filter(({ aheadMs }) => aheadMs !== 0),
  );
}

export function wasClockWrong(hosts: Clocks, sinceMs: number): boolean {
  return wrongPeriods(hosts).some(({ toMs }) => toMs >= sinceMs);
}

/** Returns the earliest true time of this run at which one of the clocks can have shown `shownMs`. */
export function trueTimeOf(hosts: Clocks, shownMs: number, startMs = performance.timeOrigin): number {
  const times = wrongPeriods(hosts).flatMap(({ aheadMs, fromMs, toMs }) => {
    const trueMs = shownMs - aheadMs;
    return trueMs >= fromMs - noticeMs && trueMs <= Math.min(toMs, now() + noticeMs) ? [trueMs] : [];
  });
  return times.length > 0 && shownMs < startMs ? Math.min(...times) : Math.min(shownMs, ...times);
}

/**
 * Returns the earliest true time at which something can have got the date `shownMs` or a later one. A store can keep
 * its date after the clock has been corrected, so the end of a period does not count.
 */
export function firstDatedMs(hosts: Clocks, shownMs: number): number {
  return Math.min(shownMs, ...wrongPeriods(hosts).map(({ aheadMs, fromMs }) => Math.max(fromMs, shownMs - aheadMs)));
}

/** Returns the earliest time that one of the clocks can have shown since the true time `sinceMs`. */
export function earliestShownMs(hosts: Clocks, sinceMs: number): number {
  const periods = wrongPeriods(hosts).filter(({ toMs }) => toMs >= sinceMs);
  return sinceMs + Math.min(0, ...periods.map(({ aheadMs }) => aheadMs));
}
