/** The machines restart a server that has ended, so no other check would notice that it gave up without a reason. */
import type { Exit } from '../backends/backend.ts';

/** The time for which the system disk of a machine was full. */
export type FullSystemDisk = { readonly host: string; readonly fromMs: number; toMs: number };

/** A server that has met the full disk may still be shutting down when there is space again. */
const shutdownMs = 5_000;

/**
 * A server may end only for lack of space, while its own system disk is full. Returns the exit code or the error
 * message of the first other exit.
 */
export function findUnexplainedExit(
  host: { readonly name: string; readonly exits: readonly Exit[] },
  log: string,
  fullDisks: readonly FullSystemDisk[],
): string | undefined {
  const exits = host.exits.filter(({ server }) => server === 'copyset');
  const crash = exits.find(({ code }) => code !== 2 && code !== 3);
  if (crash !== undefined) return String(crash.code ?? 'a signal');
  const errors = log.match(/^(\{"error":|copyset: (?!.*Restarting)).*/gm) ?? [];
  if (errors.length < exits.length) return 'no message';
  const hadSpace = ({ atMs }: Exit) =>
    !fullDisks.some((full) => full.host === host.name && full.fromMs <= atMs && atMs <= full.toMs + shutdownMs);
  return errors.find((line) => !/disk\.full|ENOSPC|no space|is full/.test(line)) ?? errors[exits.findIndex(hadSpace)];
}
