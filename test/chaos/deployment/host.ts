/**
 * A machine with disks, a clock, and servers that start when it boots. Each disk is an ext4 file system on a loop
 * device. It is mounted only in the machine's private mount namespace, and disappears with the machine.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, fstatSync, openSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { type FakeTime, findFakeTime } from '../../store/clock/fake-clock.ts';
import { type Machine, run } from '../../store/cluster/machines/machine.ts';

/** The disk with the data directory and the files of a database. */
export const systemDisk = 'system';

/**
 * EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH drops all unsynced data. The kernel's xfstests use it likewise.
 */
const shutdown = { request: 0x8004_587d, withoutFlush: 2 };
const loopMajor = 7;

export class Host {
  readonly machine: Machine;
  readonly name: string;
  state: 'running' | 'paused' | 'down' = 'down';
  /** The command of each server, by the name of its log. */
  readonly servers = new Map<string, readonly string[]>();
  /** The size of each disk in MiB, by its name. */
  readonly disks = new Map<string, number>();
  /** The servers that have ended although nobody has stopped them. */
  readonly exits: { readonly server: string; readonly code: number | null }[] = [];
  clockAheadMs = 0;
  hadWrongClock = false;
  readonly #logFolder: string;
  readonly #running = new Set<string>();

  constructor(machine: Machine, logFolder: string) {
    this.machine = machine;
    this.name = machine.name;
    this.#logFolder = logFolder;
    this.setClock(0);
  }

  /** The path of a file as the machine's programs see it. */
  path(...parts: string[]): string {
    return join(this.machine.local, ...parts);
  }

  /** The path under which the test reaches the same file. */
  outerPath(...parts: string[]): string {
    return `/proc/${this.machine.pid}/root${this.path(...parts)}`;
  }

  logOf(server: string): string {
    return join(this.#logFolder, `${this.name}.${server}.log`);
  }

  shell(script: string): Promise<string> {
    return run([...this.machine.under, 'sh', '-ec', `cd ${this.path()}; ${script}`]);
  }

  /** Starts the servers that do not run. */
  boot(): void {
    this.state = 'running';
    for (const [server, command] of this.servers) {
      if (!this.#running.has(server)) void this.#serve(server, command);
    }
  }

  async #serve(server: string, command: readonly string[]): Promise<void> {
    this.#running.add(server);
    const log = openSync(this.logOf(server), 'a');
    const [program = '', ...args] = [...this.machine.under, ...command];
    const child = spawn(program, args, { stdio: ['ignore', log, log] });
    closeSync(log);
    const [code] = (await once(child, 'exit')) as [number | null];
    this.#running.delete(server);
    if (this.state !== 'down' && this.servers.has(server)) this.exits.push({ server, code });
  }

  async kill(): Promise<void> {
    this.state = 'down';
    // A server that has just been started may enter the machine after the first signal.
    do {
      await this.machine.killPrograms();
      await new Promise(setImmediate);
    } while (this.#running.size > 0);
  }

  /** Kills one server, and leaves it out of later boots. Its name must end with that of its program. */
  async uninstall(server: string): Promise<void> {
    this.servers.delete(server);
    do await this.killProgram(server.split('-').at(-1) ?? '');
    while (this.state === 'running' && this.#running.has(server));
  }

  /** Returns whether the program was running. */
  async killProgram(program: string): Promise<boolean> {
    // The machine has its own list of processes.
    const pids = `$(grep -lx ${program} /proc/[0-9]*/comm | cut -d/ -f3)`;
    return (await this.shell(`for each in ${pids}; do echo $each; kill -KILL $each || :; done`)) !== '';
  }

  pause(): void {
    this.state = 'paused';
    this.machine.signal('SIGSTOP');
  }

  resume(): void {
    this.state = 'running';
    this.machine.signal('SIGCONT');
  }

  /** The beginning of a command that runs a program with this machine's clock. */
  get withClock(): string[] {
    return [
      'env',
      `LD_PRELOAD=${(findFakeTime() as FakeTime).library}`,
      `FAKETIME_TIMESTAMP_FILE=${this.path('clock')}`,
      'FAKETIME_CACHE_DURATION=1',
      'DONT_FAKE_MONOTONIC=1',
      'FAKETIME_FORCE_MONOTONIC_FIX=0',
      'NO_FAKE_STAT=1',
    ];
  }

  /** Running programs notice the change within two seconds. */
  setClock(aheadMs: number): void {
    const file = join(this.machine.files, 'clock');
    writeFileSync(`${file}.new`, `${aheadMs < 0 ? '' : '+'}${aheadMs / 1000}\n`);
    renameSync(`${file}.new`, file);
    this.clockAheadMs = aheadMs;
    this.hadWrongClock ||= aheadMs !== 0;
  }

  /** Mounts an empty disk. A former disk with that name fails, also for the programs that have files open on it. */
  async installDisk(disk: string, sizeMiB: number): Promise<void> {
    if (this.disks.has(disk)) {
      this.#failDisk(disk);
      await this.shell(`umount --lazy ${disk}; rm /dev/shm/${disk}`);
    }
    this.disks.set(disk, sizeMiB);
    await this.shell(`mkdir -p ${disk}; mkfs.ext4 -q -m 0 -b 4096 -J size=4 /dev/shm/${disk} ${sizeMiB}M`);
    await this.#mount(disk);
  }

  /** Kills all programs, and loses everything that they have not synced. */
  async cutPower(): Promise<void> {
    await this.kill();
    for (const disk of this.disks.keys()) this.#failDisk(disk);
    for (const disk of this.disks.keys()) {
      await this.shell(`umount ${disk}`);
      await this.#mount(disk);
    }
  }

  /** Copies the files of all disks into a new folder, as they are at one moment. */
  async saveDisks(folder: string): Promise<void> {
    this.pause();
    await this.shell(`mkdir ${folder}; cp -a --sparse=always ${[...this.disks.keys()].join(' ')} ${folder}`);
    this.resume();
  }

  /** Replaces the content of these disks by a copy from `saveDisks`. The machine must be down. */
  async restoreDisks(folder: string, disks: readonly string[]): Promise<void> {
    for (const disk of disks) {
      await this.installDisk(disk, this.disks.get(disk) ?? 0);
      await this.shell(`[ ! -d ${folder}/${disk} ] || cp -a ${folder}/${disk} .; sync -f ${disk}`);
    }
  }

  async #mount(disk: string): Promise<void> {
    await this.shell(`mount -o loop,noatime,noauto_da_alloc,noinit_itable,commit=300 /dev/shm/${disk} ${disk}`);
  }

  #failDisk(disk: string): void {
    const koffi = createRequire(import.meta.url)('koffi') as typeof import('koffi');
    const ioctl = koffi.load(null).func('int ioctl(int fd, unsigned long request, uint32_t *flags)');
    const descriptor = openSync(this.outerPath(disk), 'r');
    // Without its mount, the path would lead to a file system of the real machine, which must never be shut down.
    const { dev } = fstatSync(descriptor);
    const isOwnDisk = dev !== statSync(this.machine.files).dev && ((dev >> 8) & 0xfff) === loopMajor;
    if (!isOwnDisk) throw new Error(`${disk} of ${this.name} is not a mounted loop device`);
    const result = ioctl(descriptor, shutdown.request, [shutdown.withoutFlush]);
    closeSync(descriptor);
    if (result !== 0) throw new Error(`${disk} of ${this.name} could not be shut down: error ${koffi.errno()}`);
  }
}
