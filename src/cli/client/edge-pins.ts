/** What `warmup` and `status` do at a site for the pins of its edges. */

import { type CommandContext, type ExitCode, exitCodes } from '../../clients/terminal/command.ts';
import { printBytes } from '../../clients/terminal/print.ts';
import type { EdgeStatus, WarmupFromSite } from '../../contracts/admin/edge-service.ts';
import { followProgress } from '../common/progress.ts';

export async function warmFromSite(dir: string, warmup: WarmupFromSite, context: CommandContext): Promise<ExitCode> {
  const progress = context.connect(dir).warmEdgeFromSite(warmup);
  if (warmup.action === 'pin') return followProgress(progress, context);
  for await (const { done: cachedBytes, total: bytes = 0, waitsFor, error } of progress) {
    const holder = (waitsFor ?? error) === undefined ? `Edge ${warmup.name} has` : 'The machines that report have';
    const state = [
      `${holder} ${printBytes(cachedBytes)} of ${printBytes(bytes)}.`,
      waitsFor && `That leaves out ${waitsFor}, from which there is no report yet.`,
      error,
    ].filter((sentence) => sentence !== undefined);
    const text = warmup.action === 'check' ? state.join(' ') : 'Unpinned. The blocks stay until their space is needed.';
    context.output.value({ cachedBytes, bytes, waitsFor, error }, () => `${text}\n`);
  }
  return exitCodes.ok;
}

/** Returns a line of `status` for each pin. */
export function describePins(edges: readonly EdgeStatus[] = []): string {
  const lines = edges.flatMap(({ name, pins = [] }) =>
    pins.map(({ location, state, bytes, missingBytes, machines }) => {
      const amount = `${printBytes(bytes - missingBytes)} of ${printBytes(bytes)}`;
      const copies = machines.length === 0 ? '' : `, whole copies on ${machines.join(', ')}`;
      return `Pin at ${name}: ${location} is ${state}, ${amount}${copies}\n`;
    }),
  );
  return lines.join('');
}
