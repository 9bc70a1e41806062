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
const maxListedSteps = 10;

export type Run = Result & { readonly plan: Plan };

export function titleOf({ seed, drill }: Plan): string {
  return drill === undefined ? `Seed ${seed}` : `The drill "${drill}"`;
}

function commandFor(plan: Plan): string {
  const { backend, seed, drill, drillSeed, steps, deployment, longMinutes, loadPercent, fillPercent } = plan;
  const size = `--aged ${deployment.agedObjects} --load ${loadPercent} --fill ${fillPercent}`;
  if (longMinutes !== undefined) return `npm run test:chaos -- --long ${longMinutes} ${size} --seed ${seed}`;
  const last = steps.at(-1)?.number ?? 0;
  // Without --only, a run fails unless both a fault and a command take effect, which a few steps cannot ensure.
  const only =
    drill === undefined && steps.length === last && (last === 0 || last > maxListedSteps)
      ? ''
      : ` --only ${steps.map(({ number }) => number).join()}`;
  const choice =
    drill === undefined
      ? `--seed ${seed} --steps ${last}`
      : `--drills '^${drill.replace(/[^\w :,-]/g, '.')}$' --seed ${drillSeed}`;
  const aged = deployment.agedObjects === undefined ? '' : ` --aged ${deployment.agedObjects}`;
  const threads = deployment.threads === undefined ? '' : ` --threads ${deployment.threads}`;
  return `npm run test:chaos --${backend === 'simulated' ? ' --simulated' : ''} ${choice}${only}${aged}${threads}`;
}

export async function describeFailure(plan: Plan, { findings, folder }: Result, plant?: number): Promise<string> {
  const timeline = await readFile(join(folder, 'timeline.log'), 'utf8').catch(() => '');
  const broken = [...Map.groupBy(findings, ({ promise }) => promise)].flatMap(([promise, all]) => [
    `Broken promise: ${promises[promise]}`,
    ...all.slice(0, maxExamples).map(({ text }) => `  ${text}`),
    ...(all.length > maxExamples ? [`  findings.log has ${all.length - maxExamples} more.`] : []),
  ]);
  return [
    `${titleOf(plan)} has failed.`,
    ...describeDeployment(plan.deployment),
    '',
    timeline,
    ...broken,
    `The logs are in ${folder}.`,
    `To repeat the run: ${commandFor(plan)}${plant === undefined ? '' : ` --plant ${plant}`}`,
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

/** Counts the effective events whose names begin with `kind` and, if a table is given, are in that table. */
function effectiveOf(counts: Counts, kind: string, table?: object): number {
  return Object.entries(counts)
    .filter(([name]) => name.startsWith(kind) && (table === undefined || name.slice(kind.length) in table))
    .reduce((sum, [, { effective }]) => sum + effective, 0);
}

export function describeDrills(runs: readonly Run[]): string {
  const rows = runs.map(({ plan, findings, counts, seconds, cpuSeconds = 0 }) => [
    plan.drill ?? '',
    findings.length === 0 ? 'passed' : 'FAILED',
    `${effectiveOf(counts, 'step of a drill')} of ${plan.steps.length}`,
    ...['job: ', 'advice: ', 'excuse: '].map((kind) => String(effectiveOf(counts, kind))),
    seconds.toFixed(0),
    cpuSeconds.toFixed(0),
  ]);
  const head = ['drill', 'result', 'steps that took effect', 'jobs', 'remedies', 'excuses', 'seconds', 'CPU seconds'];
  return markdownTable(
    head,
    rows.sort(([left = ''], [right = '']) => left.localeCompare(right, 'en')),
  );
}

export function describeCost(runs: readonly Result[]): string {
  const counts = addCounts(runs.map((run) => run.counts));
  const minutes = runs.reduce((sum, { cpuSeconds = 0 }) => sum + cpuSeconds, 0) / 60;
  if (minutes === 0) return 'No run has reported its CPU time.';
  const [struck, succeeded] = [effectiveOf(counts, 'fault: ', faults), effectiveOf(counts, 'command: ')];
  return (
    `In ${minutes.toFixed(1)} CPU minutes, ${struck} faults and ${succeeded} commands took effect. ` +
    `That is ${(struck / minutes).toFixed(1)} faults and ${(succeeded / minutes).toFixed(1)} commands per CPU minute.`
  );
}
