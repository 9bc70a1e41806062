/** Runs a plan in a process of its own. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { v8Flags } from '../../bin/runtime.mjs';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';
import { root } from '../../tools/process.ts';
import { whyNoNetwork } from '../store/cluster/machines/network.ts';
import { spawnSimulation } from '../virtual/spawn.ts';
import type { Plan } from './plan.ts';
import type { Outcome } from './timeline.ts';

/** `folder` has the logs. */
export type Result = Outcome & { readonly folder: string };

const packages = {
  cc: 'gcc',
  etcdctl: 'etcd-client',
  faketime: 'faketime',
  haproxy: 'haproxy',
  nginx: 'nginx-light',
  'mkfs.ext4': 'e2fsprogs',
};

/** Installs what is needed if possible. Returns undefined if the test can run here, otherwise the reason. */
export function whyNoChaos(): string | undefined {
  const missing = whyNoNetwork() ?? whyNoEtcd() ?? whyNoPostgres();
  if (missing !== undefined) return missing;
  if (spawnSync('losetup', ['--find']).status !== 0) return 'needs loop devices';
  return Object.entries(packages)
    .map(([program, name]) => installIfPossible(program, name))
    .find(Boolean);
}

function startRun({ backend, steps, longMinutes }: Plan, project: string, folder: string): ChildProcess {
  const args = [join(project, `test/chaos/backends/${backend}/main.ts`), folder];
  if (backend === 'simulated') return spawnSimulation(args, project);
  const timeout = (longMinutes === undefined ? 15 + steps.length / 2 : longMinutes + 180) * 60_000;
  const resolver = `--import=${join(project, 'bin/resolve-sources.mjs')}`;
  const env = { ...process.env, COPYSET_POISON_MEMORY: '1' };
  return spawn(process.execPath, [...v8Flags, resolver, ...args], { stdio: 'inherit', env, timeout });
}

/** `project` is the directory of the program under test. After `signal`, the run still cleans up. */
export async function launch(plan: Plan, project = root, signal?: AbortSignal): Promise<Result> {
  await mkdir(join(root, 'tmp/chaos'), { recursive: true });
  const folder = await mkdtemp(join(root, `tmp/chaos/${plan.seed}-`));
  await writeFile(join(folder, 'plan.json'), JSON.stringify(plan));
  const child = startRun(plan, project, folder);
  using _stopping = signal && addAbortListener(signal, () => child.kill());
  const [code, killedBy] = await once(child, 'exit');
  // A simulation can write the same logs again.
  if (signal?.aborted && plan.backend === 'simulated') await rm(folder, { recursive: true });
  signal?.throwIfAborted();
  const read = (name: string) => readFile(join(folder, name), 'utf8').catch(() => undefined);
  const outcome = await read('outcome.json');
  if (outcome !== undefined) return { ...(JSON.parse(outcome) as Outcome), folder };
  const text = (await read('crash.txt')) ?? `The run ended with ${killedBy ?? `code ${code}`}.`;
  return { folder, counts: {}, seconds: 0, findings: [{ promise: 'test', text }] };
}
