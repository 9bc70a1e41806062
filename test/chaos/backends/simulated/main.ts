/**
 * Runs the plan.json of a folder in a simulation, and writes outcome.json. Everything that must see the simulated
 * platform is imported after its installation.
 */
import { createHash } from 'node:crypto';
import { appendFileSync, openSync, readdirSync, readFileSync, statSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { traceEvents } from '../../../virtual/event-loop.ts';
import { installPlatform } from '../../../virtual/install.ts';
import { tester, traceDigest } from '../../../virtual/scheduler.ts';
import { watchForEndlessLoop, watchForStalls } from '../../../virtual/watchdog.ts';
import type { Plan } from '../../plan.ts';
import { withoutStacks } from './stacks.ts';

const [folder = ''] = process.argv.slice(2);
const plan = JSON.parse(readFileSync(join(folder, 'plan.json'), 'utf8')) as Plan;

/** Covers all events and all logs. */
function digestOfRun(): string {
  const digest = createHash('sha256').update(traceDigest());
  for (const name of readdirSync(folder).sort()) {
    if (!name.endsWith('.log')) continue;
    const text = readFileSync(join(folder, name), 'utf8').replaceAll(folder, '');
    digest.update(withoutStacks(text));
  }
  return digest.digest('hex').slice(0, 16);
}

const crashFile = join(folder, 'crash.txt');
watchForEndlessLoop(crashFile);
tester.listeners.on('uncaughtException', (error) => appendFileSync(crashFile, inspect(error)));
if (process.env.TEST_TRACE) {
  const file = openSync(join(folder, 'events.txt'), 'w');
  traceEvents((line) => writeSync(file, line));
}

await installPlatform({ seed: plan.seed, folder });
const { run } = await import('../../run.ts');
const { simulatedNetwork } = await import('./network.ts');

const stop = new AbortController();
watchForStalls({
  position: () => statSync(join(folder, 'timeline.log'), { throwIfNoEntry: false })?.size ?? 0,
  patienceMs: 30 * 60_000,
  report: (problem) => stop.abort(problem),
});
const outcome = await run(plan, simulatedNetwork(folder), folder, { signal: stop.signal });
const { user, system } = process.cpuUsage();
const cpuSeconds = (user + system) / 1e6;
writeFileSync(join(folder, 'outcome.json'), JSON.stringify({ ...outcome, digest: digestOfRun(), cpuSeconds }));
process.exit();
