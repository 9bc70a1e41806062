/** The texts that the test prints. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { markdownTable } from '../../tools/docs/table.ts';
import { describeDeployment } from './deployment/plan.ts';
import { faults } from './faults/faults.ts';
import type { Result } from './launch.ts';
import { operatorCommands } from './operator/commands.ts';
import type { Plan } from './plan.ts';
import { type Counts, promises } from './timeline.ts';

const maxExamples = 3;

export async function describeFailure(
  { seed, deployment, steps }: Plan,
  { findings, folder }: Result,
): Promise<string> {
  const timeline = await readFile(join(folder, 'timeline.log'), 'utf8').catch(() => '');
  const broken = [...Map.groupBy(findings, ({ promise }) => promise)].flatMap(([promise, all]) => [
    `Broken promise: ${promises[promise]}`,
    ...all.slice(0, maxExamples).map(({ text }) => `  ${text}`),
    ...(all.length > maxExamples ? [`  findings.log has ${all.length - maxExamples} more.`] : []),
  ]);
  const last = steps.at(-1)?.number ?? 0;
  const only = steps.length === last ? '' : ` --only ${steps.map(({ number }) => number).join()}`;
  return [
    `Seed ${seed} has failed.`,
    ...describeDeployment(deployment),
    '',
    timeline,
    ...broken,
    `The logs are in ${folder}.`,
    `To repeat the run: npm run test:chaos -- --seed ${seed} --steps ${last}${only}`,
  ].join('\n');
}

export function addCounts(all: readonly Counts[]): Counts {
  const sums: Counts = {};
  for (const [name, { tried, effective }] of all.flatMap((counts) => Object.entries(counts)))
    sums[name] = { tried: (sums[name]?.tried ?? 0) + tried, effective: (sums[name]?.effective ?? 0) + effective };
  return sums;
}

/** The kinds of events of which none has taken effect. Runs that lack one of them have tested nothing. */
export function idleKinds(counts: Counts): string[] {
  const effective = Object.keys(counts).filter((name) => counts[name]?.effective !== 0);
  return ['fault', 'command', 'request', 'check'].filter((kind) => !effective.some((name) => name.startsWith(kind)));
}

export function describeCounts(counts: Counts): string {
  const rows = Object.keys(counts)
    .sort()
    .map((name) => [name, `${counts[name]?.tried}`, `${counts[name]?.effective}`]);
  const unused = (kind: string, table: object) =>
    Object.keys(table)
      .filter((name) => !counts[`${kind}: ${name}`]?.effective)
      .join(', ') || 'none';
  return [
    markdownTable(['event', 'tried', 'took effect'], rows),
    `Faults that never happened: ${unused('fault', faults)}.`,
    `Commands that never succeeded: ${unused('command', operatorCommands)}.`,
  ].join('\n\n');
}
