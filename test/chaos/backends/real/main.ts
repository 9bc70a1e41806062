/**
 * Runs the plan.json of a folder with real processes, and writes outcome.json. It is a program of its own, because it
 * moves into a network namespace for good.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Network as Bridge } from '../../../store/cluster/machines/network.ts';
import type { Plan } from '../../plan.ts';
import { run } from '../../run.ts';
import { realNetwork } from './network.ts';

const [folder = ''] = process.argv.slice(2);
const plan = JSON.parse(await readFile(join(folder, 'plan.json'), 'utf8')) as Plan;
// These signals come with Ctrl-C, and when launch.ts gives up the run.
const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
  process.on(signal, () => stop.abort(new Error(`the run got ${signal}`)));
{
  await using bridge = await Bridge.create();
  const outcome = await run(plan, realNetwork(bridge, folder), folder, stop.signal);
  await writeFile(join(folder, 'outcome.json'), JSON.stringify(outcome));
}
// Connections to machines that no longer exist would keep the process alive.
process.exit();
