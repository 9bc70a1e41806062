/**
 * Shows how a server with many disks and cores is used: `npm run bench -- large [--only disks|threads] [--baseline DIR]
 * [--seconds S] [--quick] [--dir PATH] [--write]`. The part `disks` needs root. docs/decisions/threads.md draws the
 * conclusions.
 */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { commonOptions, optionsOrExit, readCommon } from '../command-line.ts';
import { loadProgram } from '../load/program.ts';
import { loadText, machine } from '../machine.ts';
import { cacheFolder } from '../peers/packages.ts';
import { whyNoSlowDisks } from '../repair/slow-disks.ts';
import { writeResult } from '../results-file.ts';
import { readBaseline } from '../run/baseline.ts';
import { inPrivateNetwork, whyNoPrivateNetwork } from '../run/private-network.ts';
import { measureBusiestThread } from './busiest-thread.ts';
import { measureManyDisks } from './many-disks.ts';

const parts = { disks: measureManyDisks, threads: measureBusiestThread };

function readOptions(args: readonly string[]) {
  const { values } = parseArgs({
    args: [...args],
    options: { ...commonOptions, only: { type: 'string' }, baseline: { type: 'string' } },
  });
  const chosen = (['disks', 'threads'] as const).filter((name) => name === (values.only ?? name));
  if (chosen.length === 0) throw new Error('--only must be disks or threads');
  const whyNot = chosen.includes('disks') ? whyNoSlowDisks() : undefined;
  if (whyNot !== undefined) throw new Error(`disks cannot be throttled: ${whyNot}. Use --only threads`);
  const common = readCommon(values, { repeats: 1, seconds: 3, quickSeconds: 0.5 });
  return { ...common, chosen, baseline: readBaseline(values.baseline) };
}

const options = optionsOrExit(readOptions);
if (process.env.BENCH_IN_PRIVATE_NETWORK === undefined && whyNoPrivateNetwork() === undefined) {
  const [file = '', ...args] = inPrivateNetwork([process.execPath, ...process.execArgv, ...process.argv.slice(1)]);
  const env = { ...process.env, BENCH_IN_PRIVATE_NETWORK: '1' };
  process.exit(spawnSync(file, args, { stdio: 'inherit', env }).status ?? 1);
}
for (const name of options.chosen) {
  await using cleanUp = new AsyncDisposableStack();
  const folder = await mkdtemp(join(options.dir, 'copyset-bench-large-'));
  cleanUp.defer(() => rm(folder, { recursive: true }));
  const ending = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => ending.abort(new Error(`ended by ${signal}`)));
  const load = { program: loadProgram(cacheFolder()), under: [], planFolder: folder, signal: ending.signal };
  const loadBefore = loadText();
  const table = await parts[name]({ ...options, ...load, folder, print: (line) => console.error(line) });
  const printed = `${table}\n\n${machine()}; load average before ${loadBefore}, after ${loadText()}`;
  console.log(`${printed}\n`);
  if (options.write) await writeResult(`large-${name}`, printed);
}
