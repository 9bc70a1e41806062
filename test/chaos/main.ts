/** `npm run test:chaos`: the whole-system test. README.md in this folder explains it. */

import { randomInt } from 'node:crypto';
import { appendFile, rm } from 'node:fs/promises';
import { Command, InvalidArgumentError, Option } from 'commander';
import { root } from '../../tools/process.ts';
import { readFaults, withPlanted } from '../planted/fault.ts';
import { Coverage } from './coverage.ts';
import { describeDeployment } from './deployment/plan.ts';
import { withSeed } from './drills/drill.ts';
import { allDrills } from './drills/drills.ts';
import { launch, type Result, whyNoChaos } from './launch.ts';
import { fullMinutes, planLongRun } from './long/plan.ts';
import { describeStep, type Plan, planRun } from './plan.ts';
import {
  addCounts,
  describeCost,
  describeCounts,
  describeDrills,
  describeFailure,
  idleKinds,
  type Run,
  titleOf,
} from './report.ts';
import { shrink } from './shrink.ts';

type Options = Record<'minutes' | 'steps' | 'jobs', number> & {
  readonly simulated?: boolean;
  readonly seed?: number;
  readonly threads?: number;
  readonly aged?: number;
  readonly long?: number;
  readonly load?: number;
  readonly fill?: number;
  readonly drills?: RegExp | true;
  readonly list?: boolean;
  readonly shrink?: number;
  readonly only?: number[];
  readonly keepGoing?: boolean;
  readonly keepLogs?: boolean;
  readonly plant?: number;
  readonly results?: string;
};

function wholeNumber(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('Give a whole number.');
  return Number(text);
}

function pattern(text: string): RegExp {
  try {
    return new RegExp(text);
  } catch {
    throw new InvalidArgumentError('Give a regular expression.');
  }
}

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

const options = new Command('npm run test:chaos --')
  .option('--simulated', 'use simulated machines and virtual time, instead of real processes')
  .option('--seed <N>', 'the seed of the first run, by default a random one; for drills, 0', wholeNumber)
  .option('--drills [PATTERN]', 'run the drills of this backend, or those whose names match', pattern)
  .option('--minutes <M>', 'begin new runs for this long; 0 makes one run, or each drill once', wholeNumber, 0)
  .option('--jobs <N>', 'the number of runs at the same time', wholeNumber, 1)
  .option('--steps <N>', 'the number of faults, commands and checks in a random run', wholeNumber, 40)
  .addOption(
    new Option('--aged [N]', 'start real runs with this many old objects')
      .preset('50000')
      .argParser(wholeNumber)
      .conflicts('simulated'),
  )
  .addOption(
    new Option('--threads <N>', 'give every node and edge this many data threads')
      .argParser(wholeNumber)
      .conflicts('simulated'),
  )
  .addOption(
    new Option('--long [MINUTES]', 'make the long run; it has a million old objects unless --aged is given')
      .preset(String(fullMinutes))
      .argParser(wholeNumber)
      .conflicts(['simulated', 'drills', 'minutes', 'jobs', 'steps'])
      .implies({ keepLogs: true, shrink: 0 }),
  )
  .option('--load <PERCENT>', 'give the long run this share of its ten requests per second', wholeNumber)
  .option('--fill <PERCENT>', 'begin the long run with disks that are this full, instead of 70 %', wholeNumber)
  .option('--only <N,...>', 'take only these steps', (text) => text.split(',').map(wholeNumber))
  .option('--list', 'print the steps instead of taking them')
  .option(
    '--shrink <N>',
    'how often to repeat a failed run with fewer steps; for drills, never by default',
    wholeNumber,
  )
  .option('--keep-going', 'continue after a run has failed')
  .option('--keep-logs', 'keep the logs of runs that pass, too')
  .option('--plant <N>', 'test a copy of the program with mistake N of test/planted/chaos.json', wholeNumber)
  .option('--results <FILE>', 'append the findings and counts of each run to this file, as a line of JSON')
  .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
  .parse()
  .opts<Options>();

const backend = options.simulated ? 'simulated' : 'real';
const maxShrinkTries = options.shrink ?? (options.drills ? 0 : { real: 8, simulated: 30 }[backend]);
const coverage = new Coverage();
const mistakes = await readFaults('chaos');
const mistake = options.plant === undefined ? undefined : mistakes[options.plant - 1];

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());

async function runPlan(project: string, plan: Plan): Promise<Result> {
  const result = await launch(plan, project, stop.signal);
  if (result.findings.length === 0 && !options.keepLogs) await rm(result.folder, { recursive: true });
  return result;
}

/** Keeps only the logs of the shortest run that breaks the same promise, and of runs that break another one. */
async function repeatWithFewerSteps(project: string, plan: Plan, { findings }: Result): Promise<void> {
  const failures: Result[] = [];
  const steps = await shrink(plan.steps, maxShrinkTries, async (fewer) => {
    console.log(`Trying again with the steps ${fewer.map(({ number }) => number).join()}.`);
    const result = await runPlan(project, { ...plan, steps: fewer });
    const isSame = result.findings.some(({ promise }) => promise === findings[0]?.promise);
    if (isSame) for (const { folder } of failures.splice(0, 1, result)) await rm(folder, { recursive: true });
    else if (hasFailed(result)) console.log(`That run has broken another promise. Its logs are in ${result.folder}.`);
    return isSame;
  });
  const [shortest] = failures;
  if (shortest === undefined) console.log('No shorter run has failed in the same way.');
  else console.log(await describeFailure({ ...plan, steps }, shortest, options.plant));
  if (shortest?.digest !== undefined) console.log(`That run prints the digest ${shortest.digest}.`);
}

function hasTimeLeft(): boolean {
  return !options.list && process.uptime() < options.minutes * 60;
}

function* randomPlans(): Generator<Plan> {
  for (const plan of coverage.series(options.seed ?? randomInt(1e9), (seed) => planRun(seed, options.steps, backend))) {
    yield plan;
    if (!hasTimeLeft()) return;
  }
}

/** While time is left, the drills repeat with the next seeds. */
function* drillPlans(wanted: RegExp | true): Generator<Plan> {
  const drills = allDrills().filter((each) => each.backend === backend && (wanted === true || wanted.test(each.drill)));
  if (drills.length === 0)
    refuse(`No ${backend} drill matches. Most drills need --simulated; --drills --list names them.`);
  for (let round = 0; ; round++) {
    for (const drill of drills) {
      if (round > 0 && !hasTimeLeft()) return;
      yield withSeed(drill, (options.seed ?? 0) + round);
    }
  }
}

function* chosenPlans(): Generator<Plan> {
  const { long } = options;
  if (long !== undefined) yield planLongRun(options.seed ?? randomInt(1e9), long, options);
  else yield* options.drills === undefined ? randomPlans() : drillPlans(options.drills);
}

function withAge(plan: Plan): Plan {
  return options.aged === undefined ? plan : { ...plan, deployment: { ...plan.deployment, agedObjects: options.aged } };
}

function withThreads(plan: Plan): Plan {
  const { threads } = options;
  return threads === undefined ? plan : { ...plan, deployment: { ...plan.deployment, threads } };
}

function withChosenSteps(plan: Plan): Plan {
  if (options.only?.some((number) => number < 1 || number > plan.steps.length))
    refuse(`--only takes numbers from 1 to ${plan.steps.length}.`);
  return { ...plan, steps: plan.steps.filter(({ number }) => options.only?.includes(number) ?? true) };
}

function hasFailed({ findings }: Result): boolean {
  return findings.length > 0;
}

async function runAndPrint(project: string, plan: Plan): Promise<Run> {
  const { seed, drill } = plan;
  if (drill === undefined) console.log(`Seed ${seed}:\n  ${describeDeployment(plan.deployment).join('\n  ')}`);
  const result = await runPlan(project, plan);
  coverage.record(plan, result.counts);
  const line = JSON.stringify({ seed: plan.drillSeed ?? seed, drill, ...result });
  if (options.results !== undefined) await appendFile(options.results, `${line}\n`);
  const unit = backend === 'simulated' ? 's of virtual time' : 's';
  const cost = `${Math.round(result.seconds)} ${unit}, with ${Math.round(result.cpuSeconds ?? 0)} s of CPU time`;
  console.log(
    hasFailed(result) ? await describeFailure(plan, result, options.plant) : `${titleOf(plan)} has passed in ${cost}.`,
  );
  if (!hasFailed(result) && options.keepLogs) console.log(`The logs are in ${result.folder}.`);
  if (result.digest !== undefined) console.log(`replay: ${result.digest}`);
  if (hasFailed(result) && maxShrinkTries > 0) await repeatWithFewerSteps(project, plan, result);
  return { ...result, plan };
}

async function runAll(project: string): Promise<Run[]> {
  const runs: Run[] = [];
  const work = async () => {
    // The workers share the iterator. One that leaves the loop closes it for all.
    for (const plan of plans) {
      runs.push(await runAndPrint(project, plan));
      if (!options.keepGoing && runs.some(hasFailed)) break;
    }
  };
  const workers = Array.from({ length: options.jobs }, work);
  // After Ctrl-C, every run must have cleaned up.
  await Promise.allSettled(workers);
  await Promise.all(workers);
  return runs;
}

if (options.plant !== undefined && mistake === undefined)
  refuse(`--plant takes a number from 1 to ${mistakes.length}.`);
if (options.jobs === 0) refuse('--jobs must be at least 1.');
if (options.long === undefined && (options.load ?? options.fill) !== undefined)
  refuse('--load and --fill need --long.');
if (options.load === 0) refuse('--load must be at least 1.');
if ((options.fill ?? 0) > 80) refuse('--fill must be at most 80.');
const plans = chosenPlans().map(withChosenSteps).map(withAge).map(withThreads);
if (options.list) {
  for (const plan of plans)
    console.log([titleOf(plan), ...plan.steps.map((step) => `  ${step.number}. ${describeStep(step)}`)].join('\n'));
  process.exit(0);
}
// A file that cannot be written should fail before the first run.
if (options.results !== undefined) await appendFile(options.results, '');
if (mistake !== undefined) console.log(`The planted mistake is: ${mistake.name}`);
const missing = backend === 'real' ? whyNoChaos() : undefined;
if (missing !== undefined) {
  console.error(`The whole-system test cannot run here: ${missing}. With --simulated, it needs only npm.`);
  process.exit(3);
}
const running = mistake === undefined ? runAll(root) : withPlanted(mistake.edits, runAll);
const runs = await running.catch((error: unknown) => {
  if (stop.signal.aborted) process.exit(130);
  throw error;
});
const failed = runs.filter(hasFailed).length;
const counts = addCounts(runs.map((run) => run.counts));
// A drill demands an effect of each step itself.
const idle = options.only === undefined && options.drills === undefined ? idleKinds(counts) : [];
if (!(options.drills instanceof RegExp)) console.log(`\n${describeCounts(counts)}`);
if (options.drills !== undefined) console.log(`\n${describeDrills(runs)}`);
console.log(`\n${describeCost(runs)}`);
if (idle.length > 0) console.log(`The test has failed, because no ${idle.join(' and no ')} has taken effect.`);
console.log(`${runs.length - failed} of ${runs.length} runs have kept all promises.`);
process.exitCode = failed === 0 && idle.length === 0 ? 0 : 1;
