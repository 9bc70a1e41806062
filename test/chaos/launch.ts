/** Runs a plan in a process of its own. */
import { spawn, spawnSync } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { whyNoEtcd } from '../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../tools/engines/postgres.ts';
import { root } from '../../tools/process.ts';
import { whyNoNetwork } from '../store/cluster/machines/network.ts';
import type { Plan } from './plan.ts';
import type { Outcome } from './timeline.ts';

/** `folder` has the logs. */
export type Result = Outcome & { readonly folder: string };

const packages = {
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

/** `project` is the directory of the program under test. After `signal`, the run still cleans up. */
export async function launch(plan: Plan, project = root, signal?: AbortSignal): Promise<Result> {
  await mkdir(join(root, 'tmp/chaos'), { recursive: true });
  const folder = await mkdtemp(join(root, `tmp/chaos/${plan.seed}-`));
  await writeFile(join(folder, 'plan.json'), JSON.stringify(plan));
  const args = [
    `--import=${join(project, 'bin/resolve-sources.mjs')}`,
    join(project, 'test/chaos/backends/real/main.ts'),
    folder,
  ];
  const timeout = (15 + plan.steps.length / 2) * 60_000;
  const child = spawn(process.execPath, args, { stdio: 'inherit', timeout });
  using _stopping = signal && addAbortListener(signal, () => child.kill());
  const [code] = await once(child, 'exit');
  signal?.throwIfAborted();
  const text = await readFile(join(folder, 'outcome.json'), 'utf8').catch(() => undefined);
  if (text === undefined)
    return {
      folder,
      counts: {},
      seconds: 0,
      findings: [{ promise: 'test', text: `The run ended with code ${code}.` }],
    };
  const outcome = JSON.parse(text) as Outcome;
  return { ...outcome, folder };
}
