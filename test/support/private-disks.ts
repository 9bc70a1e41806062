/** Small file systems in a mount namespace of their own. */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, stat, statfs } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'vitest';
import { assert } from '../../src/base/assert.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from './client.ts';
import { launchDev, whenReady } from './dev-process.ts';
import { whyNoMounts } from './mounts.ts';
import { runWithText } from './run-command.ts';

export const whyNoPrivateDisks =
  whyNoMounts ?? (spawnSync('unshare', ['--mount', 'fsfreeze', '-V']).status === 0 ? undefined : 'needs namespaces');

const run = promisify(execFile);
/** The input of this shell has the mount points. It ends, and the shell thaws them, even if the test is killed. */
const holderScript = 'echo; paths=$(cat); echo "$paths" | while read -r path; do fsfreeze -u "$path"; done';

/** These disks have ext4, so a test can freeze them. */
export class PrivateDisks {
  readonly #holder = spawn('unshare', ['--mount', 'sh', '-c', holderScript], { detached: true });
  readonly #ready = once(this.#holder.stdout, 'data');
  /** The command that runs a program in the namespace. */
  readonly under = ['nsenter', '-t', String(this.#holder.pid), '-m'];

  /** Returns the path by which this process reaches a path in the namespace. */
  inside(path: string): string {
    return `/proc/${this.#holder.pid}/root${path}`;
  }

  async mount(path: string, mebibytes: number): Promise<void> {
    await this.#ready;
    await mkdir(path, { recursive: true });
    await run('mkfs.ext4', ['-q', '-F', '-m', '0', '-b', '4096', `${path}.image`, `${mebibytes}M`]);
    await this.#run('mount', '-o', 'loop', `${path}.image`, path);
    this.#holder.stdin.write(`${path}\n`);
  }

  async freeze(path: string): Promise<void> {
    await this.#assertOwn(path);
    await this.#run('fsfreeze', '-f', path);
  }

  async thaw(path: string): Promise<void> {
    await this.#run('fsfreeze', '-u', path);
  }

  async fill(path: string, leaveBytes = 0): Promise<void> {
    await this.#assertOwn(path);
    const { bavail, bsize } = await statfs(this.inside(path));
    const script = 'mkdir -p "$0/filler"; fallocate -l "$1" "$0/filler/$$"; true';
    await this.#run('sh', '-c', script, path, String(leaveBytes === 0 ? 2 ** 32 : bavail * bsize - leaveBytes));
  }

  async empty(path: string): Promise<void> {
    await rm(this.inside(`${path}/filler`), { recursive: true });
  }

  /** Thaws all disks. They are unmounted when the last program in the namespace has ended. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#holder.stdin.end();
    await once(this.#holder, 'exit');
  }

  async #assertOwn(path: string): Promise<void> {
    const [own, outer] = await Promise.all([stat(this.inside(path)), stat(dirname(path))]);
    assert(own.dev !== outer.dev, `${path} is a file system of the test`);
  }

  #run(...command: readonly string[]) {
    return run('nsenter', [...this.under.slice(1), ...command]);
  }
}

export type Disk = { readonly path: string; readonly mebibytes: number };

/** The command that runs a server with these disks in memory. They can be resized, and end with the process. */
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
