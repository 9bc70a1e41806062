/** `npm run test:chaos`: the whole-system test. README.md in this folder explains it. */
import { randomInt } from 'node:crypto';
import { appendFile, rm } from 'node:fs/promises';
import { Command, InvalidArgumentError } from 'commander';
import { root } from '../../tools/process.ts';
import { readFaults, withPlanted } from '../planted/fault.ts';
import { describeDeployment } from './deployment/plan.ts';
import { launch, type Result, whyNoChaos } from './launch.ts';
import { type Plan, planRun } from './plan.ts';
import { addCounts, describeCounts, describeFailure, idleKinds } from './report.ts';
import { shrink } from './shrink.ts';

type Options = Record<'seed' | 'minutes' | 'steps' | 'shrink', number> & {
  readonly only?: number[];
  readonly keepGoing?: boolean;
  readonly simulated?: boolean;
  readonly keepLogs?: boolean;
  readonly plant?: number;
  readonly results?: string;
};

function wholeNumber(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('Give a whole number.');
  return Number(text);
}

const options = new Command('npm run test:chaos --')
  .option('--seed <N>', 'the first seed; each further run uses the next one', wholeNumber, randomInt(1e9))
  .option('--minutes <M>', 'begin new runs for this long; 0 makes one run', wholeNumber, 0)
  .option('--steps <N>', 'the number of faults, commands and checks in a run', wholeNumber, 40)
  .option('--only <N,...>', 'take only these steps', (text) => text.split(',').map(wholeNumber))
  .option('--shrink <N>', 'how often to repeat a failed run with fewer steps', wholeNumber, 8)
  .option('--simulated', 'use simulated machines')
  .option('--keep-going', 'continue with the next seed after a failure')
  .option('--keep-logs', 'keep the logs of runs that pass, too')
  .option('--plant <N>', 'test a copy of the program with mistake N of test/planted/chaos.json', wholeNumber)
  .option('--results <FILE>', 'append the findings and counts of each run to this file, as a line of JSON')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse()
  .opts<Options>();

const mistakes = await readFaults('chaos');
const mistake = options.plant === undefined ? undefined : mistakes[options.plant - 1];

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());

async function runPlan(project: string, plan: Plan): Promise<Result> {
  const result = await launch(plan, project, stop.signal);
  if (result.findings.length === 0 && !options.keepLogs) await rm(result.folder, { recursive: true });
  return result;
}

async function repeatWithFewerSteps(project: string, plan: Plan, { findings }: Result): Promise<void> {
  let text = 'No shorter run has failed in the same way.';
  await shrink(plan.steps, options.shrink, async (steps) => {
    console.log(`Trying again with ${steps.length} of the ${plan.steps.length} steps.`);
    const result = await runPlan(project, { ...plan, steps });
    const isSame = result.findings.some(({ promise }) => promise === findings[0]?.promise);
    if (isSame) text = await describeFailure({ ...plan, steps }, result);
    return isSame;
  });
  console.log(text);
}

async function runSeed(project: string, seed: number): Promise<Result> {
  const whole = planRun(seed, options.steps, options.simulated ? 'simulated' : 'real');
  const plan = { ...whole, steps: whole.steps.filter(({ number }) => options.only?.includes(number) ?? true) };
  console.log(`Seed ${seed}:\n  ${describeDeployment(plan.deployment).join('\n  ')}`);
  const result = await runPlan(project, plan);
  if (options.results !== undefined) await appendFile(options.results, `${JSON.stringify({ seed, ...result })}\n`);
  if (result.findings.length === 0) console.log(`Seed ${seed} has passed in ${Math.round(result.seconds)} s.`);
  else {
    console.log(await describeFailure(plan, result));
    if (options.shrink > 0) await repeatWithFewerSteps(project, plan, result);
  }
  return result;
}

function hasFailed({ findings }: Result): boolean {
  return findings.length > 0;
}

async function runSeeds(project: string): Promise<Result[]> {
  const results: Result[] = [];
  do results.push(await runSeed(project, options.seed + results.length));
  while (process.uptime() < options.minutes * 60 && (options.keepGoing || !results.some(hasFailed)));
  return results;
}

if (options.plant !== undefined && mistake === undefined) {
  console.error(`--plant takes a number from 1 to ${mistakes.length}.`);
  process.exit(2);
}
if (options.only?.some((number) => number < 1 || number > options.steps)) {
  console.error(`--only takes numbers from 1 to ${options.steps}.`);
  process.exit(2);
}
// A file that cannot be written should fail before the first run.
if (options.results !== undefined) await appendFile(options.results, '');
if (mistake !== undefined) console.log(`The planted mistake is: ${mistake.name}`);
const missing = options.simulated ? undefined : whyNoChaos();
if (missing !== undefined) {
  console.error(`The whole-system test cannot run here: ${missing}`);
  process.exit(3);
}
const running = mistake === undefined ? runSeeds(root) : withPlanted(mistake.edits, runSeeds);
const results = await running.catch((error: unknown) => {
  if (stop.signal.aborted) process.exit(130);
  throw error;
});
const failed = results.filter(hasFailed).length;
const counts = addCounts(results.map((result) => result.counts));
const idle = options.only === undefined ? idleKinds(counts) : [];
console.log(`\n${describeCounts(counts)}\n`);
if (idle.length > 0) console.log(`The test has failed, because no ${idle.join(' and no ')} has taken effect.`);
console.log(`${results.length - failed} of ${results.length} runs have kept all promises.`);
process.exitCode = failed === 0 && idle.length === 0 ? 0 : 1;
