/** Gives a server its own small file systems. They are in a private mount namespace, and end with the process. */
import { spawnSync } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { launchDev, whenReady } from '../../support/dev-process.ts';
import { runWithText } from '../../support/run-command.ts';

export type Disk = { readonly path: string; readonly mebibytes: number };

export const canMount = spawnSync('unshare', ['--mount', 'mount', '-t', 'tmpfs', 'trial', tmpdir()]).status === 0;

/** The command that runs a server with these disks. */
export function withDisks(disks: readonly Disk[]): string[] {
  const mounts = disks.map(
    ({ path, mebibytes }) => `mkdir '${path}'; mount -t tmpfs -o size=${mebibytes}M d '${path}'`,
  );
  return ['unshare', '--mount', 'sh', '-ec', `${mounts.join('; ')}; exec "$@"`, 'sh'];
}

export function resize(pid: number, { path, mebibytes }: Disk): void {
  const args = ['-t', String(pid), '-m', 'mount', '-o', `remount,size=${mebibytes}M`, path];
  expect(String(spawnSync('nsenter', args).stderr)).toBe('');
}

type Machine = {
  /** The sizes of the disks `d0`, `d1` and so on, in MiB. */
  readonly sizes: readonly number[];
  /** The paths of the first volumes, such as `d0/v`. */
  readonly volumes: readonly string[];
  readonly args?: readonly string[];
};

/** Starts a store that has the bucket `models`. */
export async function startOnDisks(stack: AsyncDisposableStack, { sizes, volumes, args = [] }: Machine) {
  const folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-disks-')), (path) => rm(path, { recursive: true }));
  const disks = sizes.map((mebibytes, at) => ({ path: join(folder, `d${at}`), mebibytes }));
  const directory = join(folder, 'store');
  const allArgs = [...args, '--volumes', volumes.map((path) => join(folder, path)).join()];
  const program = stack.adopt(launchDev(directory, allArgs, { under: withDisks(disks) }), async (each) => {
    each.signal('SIGKILL');
    await each.ended;
  });
  const client = stack.use(new S3Client((await whenReady(program)).ready));
  await client.createBucket('models');
  const run = (line: string) => runWithText([...line.split(' '), '--dir', directory]);
  return { folder, directory, disks, program, client, run, status: () => connectAdmin(directory).status({}) };
}
