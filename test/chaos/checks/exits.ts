/** The machines restart a server that has ended, so no other check would notice that it gave up without a reason. */
import type { Counts } from '../timeline.ts';

/** A server cannot run without space on its system disk, or without its catalog. */
const reasons = [
  { error: /disk\.full|ENOSPC|no space|is full/, fault: /^fault: full (system )?disk/ },
  { error: /catalog\.damaged|malformed|copyset catalog /, fault: /^fault: .*catalog/ },
];

/** Returns the exit code or the error message of the first exit that no fault of the run explains. */
export function findUnexplainedExit(
  codes: readonly (number | null)[],
  log: string,
  counts: Counts,
): string | undefined {
  const crash = codes.find((code) => code !== 2 && code !== 3);
  if (crash !== undefined) return String(crash ?? 'a signal');
  const errors = log.match(/^(\{"error":|copyset: (?!.*Restarting)).*/gm) ?? [];
  if (errors.length < codes.length) return 'no message';
  const possible = reasons.filter(({ fault }) => Object.keys(counts).some((event) => fault.test(event)));
  return errors.find((line) => !possible.some(({ error }) => error.test(line)));
}
