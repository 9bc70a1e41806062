/** Disks with a limited speed: ext4 on loop devices, which the kernel throttles for the processes in one cgroup. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';

const controller = '/sys/fs/cgroup/blkio';
const run = (command: string, ...args: string[]) => execFileSync(command, args, { encoding: 'utf8' }).trim();

export function whyNoSlowDisks(): string | undefined {
  if (process.getuid?.() !== 0) return 'loop devices need root';
  return existsSync(controller) ? undefined : 'the kernel has no blkio controller of cgroup version 1';
}

export class SlowDisks {
  readonly #group = join(controller, `copyset-bench-${process.pid}`);
  readonly #cleanUp = new DisposableStack();
  readonly #devices = new Map<string, string>();

  constructor() {
    mkdirSync(this.#group);
    this.#cleanUp.defer(() => rmdirSync(this.#group));
  }

  /** Creates a disk and mounts it at `path`. Its image is next to that directory. */
  add(path: string, size: string): void {
    run('truncate', '-s', size, `${path}.img`);
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', `${path}.img`);
    const device = run('losetup', '--find', '--show', `${path}.img`);
    this.#cleanUp.defer(() => run('losetup', '--detach', device));
    mkdirSync(path);
    run('mount', device, path);
    this.#cleanUp.defer(() => run('umount', path));
    this.#devices.set(path, `/sys/block/${basename(device)}`);
  }

  /** Limits reading and writing of each disk for these processes, and drops the disks' cached data. */
  limit(pids: readonly number[], bytesPerSecond: number): void {
    for (const pid of pids) writeFileSync(join(this.#group, 'cgroup.procs'), String(pid));
    for (const [path, device] of this.#devices) {
      const rule = `${readFileSync(join(device, 'dev'), 'utf8').trim()} ${bytesPerSecond}`;
      for (const kind of ['read', 'write']) writeFileSync(join(this.#group, `blkio.throttle.${kind}_bps_device`), rule);
      run('find', path, '-type', 'f', '-exec', 'dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none', ';');
    }
  }

  /** Returns the bytes that the kernel has read from and written to each disk so far. */
  transferredBytes(): { readonly read: number; readonly written: number }[] {
    return [...this.#devices.values()].map((device) => {
      const fields = readFileSync(join(device, 'stat'), 'utf8').trim().split(/\s+/).map(Number);
      return { read: 512 * (fields[2] ?? 0), written: 512 * (fields[6] ?? 0) };
    });
  }

  /** The processes must have ended. */
  [Symbol.dispose](): void {
    this.#cleanUp.dispose();
  }
}
