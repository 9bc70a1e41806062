/**
 * A disk that loses everything that was not flushed when its power is cut. device.py, served by nbdkit, is the disk;
 * nbdfuse makes it a file, and a loop device with ext4 makes it a file system. Killing the first two is the power cut.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, open, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export type PowerDeviceOptions = {
  /** An empty directory for the files of the device. */
  readonly folder: string;
  readonly mountPoint: string;
  readonly bytes: number;
  readonly seed: number;
  /** Share of pages that are written before they are flushed. */
  readonly leak: number;
};

const plugin = fileURLToPath(new URL('device.py', import.meta.url));
/** Prevents the kernel from writing anything back early, so that only synced data is safe. */
const mountOptions = 'noatime,noauto_da_alloc,commit=300';
const appearsWithinMs = 10_000;
const pollMs = 10;

export class PowerDevice {
  readonly #options: PowerDeviceOptions;
  #processes: ChildProcess[] = [];
  #loop = '';
  #isMounted = false;

  private constructor(options: PowerDeviceOptions) {
    this.#options = options;
  }

  /** Creates a device with an empty file system and mounts it. */
  static async make(options: PowerDeviceOptions): Promise<PowerDevice> {
    const device = new PowerDevice(options);
    await mkdir(device.#fuse, { recursive: true });
    const image = await open(device.#image, 'w');
    await image.truncate(options.bytes);
    await image.close();
    try {
      await device.#attach();
      run('mkfs.ext4', ['-q', '-m', '0', device.#loop]);
      device.#mount();
      return device;
    } catch (error) {
      await device.remove();
      throw error;
    }
  }

  get #image(): string {
    return join(this.#options.folder, 'image');
  }

  get #fuse(): string {
    return join(this.#options.folder, 'fuse');
  }

  /** Makes everything durable that was written so far. */
  flush(): void {
    run('sync', ['-f', this.#options.mountPoint]);
  }

  /** Loses everything that was not flushed. End all processes with open files there before you restore the power. */
  cutPower(): void {
    for (const child of this.#processes) child.kill('SIGKILL');
  }

  /** Mounts what is left. */
  async restorePower(): Promise<void> {
    await this.#detach();
    await this.#attach();
    this.#mount();
  }

  async remove(): Promise<void> {
    await this.#detach();
    await rm(this.#options.folder, { recursive: true });
  }

  async #attach(): Promise<void> {
    const { folder, seed, leak } = this.#options;
    const socket = join(folder, 'socket');
    // The socket exists before nbdkit listens on it, but the PID file appears only afterwards.
    const pidFile = join(folder, 'pid');
    for (const path of [socket, pidFile]) await rm(path, { force: true });
    this.#start('nbdkit', [
      '-f',
      `--pidfile=${pidFile}`,
      '-U',
      socket,
      'python',
      plugin,
      `file=${this.#image}`,
      `seed=${seed}`,
      `leak=${leak}`,
    ]);
    await appears(pidFile);
    this.#start('nbdfuse', [join(this.#fuse, 'device'), '--unix', socket]);
    await appears(join(this.#fuse, 'device'));
    this.#loop = run('losetup', ['--find', '--show', join(this.#fuse, 'device')]).trim();
  }

  #mount(): void {
    run('mount', ['-o', mountOptions, this.#loop, this.#options.mountPoint]);
    this.#isMounted = true;
  }

  #start(command: string, args: readonly string[]): void {
    this.#processes.push(spawn(command, args, { stdio: 'ignore' }));
  }

  async #detach(): Promise<void> {
    if (this.#isMounted) run('umount', [this.#options.mountPoint]);
    this.#isMounted = false;
    if (this.#loop !== '') run('losetup', ['--detach', this.#loop]);
    this.#loop = '';
    this.cutPower();
    await Promise.all(this.#processes.map(ended));
    this.#processes = [];
    // The mount may stay busy, because a mount namespace that another test has created holds the old loop device.
    // Nothing is mounted if creating the device failed early.
    spawnSync('umount', ['--lazy', this.#fuse]);
  }
}

/** Returns the reason if such devices cannot be created here. */
export async function whyNoPowerDevice(): Promise<string | undefined> {
  if (process.getuid?.() !== 0) return 'only root may mount';
  const missing = ['nbdkit', 'nbdfuse', 'losetup', 'mkfs.ext4'].find((name) => spawnSync(name, ['--version']).error);
  if (missing !== undefined) return `${missing} is not installed`;
  const folder = await mkdtemp(join(tmpdir(), 'copyset-power-'));
  try {
    const options = { folder: join(folder, 'device'), mountPoint: join(folder, 'mounted'), bytes: 2 ** 24 };
    await mkdir(options.mountPoint);
    await (await PowerDevice.make({ ...options, seed: 0, leak: 0 })).remove();
    return undefined;
  } catch (error) {
    return `no block device can be made: ${String(error)}`;
  } finally {
    await rm(folder, { recursive: true });
  }
}

function run(command: string, args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync(command, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`);
  return stdout;
}

async function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
}

async function appears(path: string): Promise<void> {
  for (let waitedMs = 0; waitedMs < appearsWithinMs; waitedMs += pollMs) {
    if ((await stat(path).catch(() => undefined)) !== undefined) return;
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
  throw new Error(`${path} did not appear`);
}
