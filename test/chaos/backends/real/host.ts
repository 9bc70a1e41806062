/**
 * A machine with disks, a clock, and servers that start when it boots. Each disk is an ext4 file system on a loop
 * device. It is mounted only in the machine's private mount namespace, and disappears with the machine.
 */

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, fstatSync, openSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { findPostgres } from '../../../../tools/engines/local-postgres.ts';
import { root } from '../../../../tools/process.ts';
import { asUser } from '../../../store/cluster/machines/databases.ts';
import { type Machine, run } from '../../../store/cluster/machines/machine.ts';
import { fakeTimeVariables } from '../../../support/faketime.ts';
import { now } from '../../timeline.ts';
import { type CommandResult, configFile, type Exit, type Host, type Server } from '../backend.ts';

/** With these exit codes, `timeout` reports that it has ended the command. */
const timeoutCodes = [124, 137];

/**
 * EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH drops all unsynced data. The kernel's xfstests use it likewise.
 */
const shutdown = { request: 0x8004_587d, withoutFlush: 2 };
const loopMajor = 7;

export type Hardware = {
  /** Memory is faster than files, but too small for large disks. */
  readonly hasDisksInMemory: boolean;
  /** `setClock` needs this. It slows down every reading of the time. */
  readonly hasOwnClock: boolean;
};

export class RealHost implements Host {
  readonly machine: Machine;
  readonly name: string;
  readonly address: string;
  state: Host['state'] = 'down';
  readonly servers = new Map<string, Server>();
  readonly disks = new Map<string, number>();
  readonly exits: Exit[] = [];
  clockAheadMs = 0;
  readonly clockSettings: { atMs: number; aheadMs: number }[] = [];
  readonly #logFolder: string;
  readonly #hardware: Hardware;
  readonly #running = new Set<string>();

  constructor(machine: Machine, logFolder: string, hardware: Hardware) {
    this.#hardware = hardware;
    this.machine = machine;
    this.name = machine.name;
    this.address = machine.address;
    this.#logFolder = logFolder;
    this.setClock(0);
  }

  path(...parts: string[]): string {
    return join(this.machine.local, ...parts);
  }

  outerPath(...parts: string[]): string {
    return `/proc/${this.machine.pid}/root${this.path(...parts)}`;
  }

  logOf(server: string): string {
    return join(this.#logFolder, `${this.name}.${server}.log`);
  }

  #shell(script: string): Promise<string> {
    return run([...this.machine.under, 'sh', '-ec', `cd ${this.path()}; ${script}`]);
  }

  async runScript(file: string, args: readonly string[]): Promise<void> {
    await run([...this.machine.under, process.execPath, file, ...args]);
  }

  boot(): void {
    this.state = 'running';
    for (const [name, server] of this.servers) {
      if (!this.#running.has(name)) void this.#serve(name, this.#commandOf(server));
    }
  }

  #commandOf({ program, args }: Server): string[] {
    if (program === 'copyset') return [...this.#withClock, process.execPath, `${root}bin/copyset.mjs`, ...args];
    if (program !== 'postgres') return [program, ...args];
    const script = `rm -f "$1/postmaster.pid"; exec ${findPostgres()?.postgres} -D "$@"`;
    return [...asUser, 'sh', '-c', script, 'sh', ...args];
  }

  async #serve(server: string, command: readonly string[]): Promise<void> {
    this.#running.add(server);
    const log = openSync(this.logOf(server), 'a');
    const [program = '', ...args] = [...this.machine.under, ...command];
    const child = spawn(program, args, { stdio: ['ignore', log, log] });
    closeSync(log);
    const [code] = (await once(child, 'exit')) as [number | null];
    this.#running.delete(server);
    if (this.state !== 'down' && this.servers.has(server)) this.exits.push({ server, code, atMs: now() });
  }

  async kill(): Promise<void> {
    this.state = 'down';
    // A server that has just been started may enter the machine after the first signal.
    do {
      await this.machine.killPrograms();
      await new Promise(setImmediate);
    } while (this.#running.size > 0);
  }

  async uninstall(server: string): Promise<void> {
    const program = this.servers.get(server)?.program;
    if (program === undefined) return;
    this.servers.delete(server);
    do await this.killProgram(program);
    while (this.state === 'running' && this.#running.has(server));
  }

  async killProgram(program: Server['program']): Promise<boolean> {
    // The machine has its own list of processes.
    const pids = `$(grep -lx ${program} /proc/[0-9]*/comm | cut -d/ -f3)`;
    return (await this.#shell(`for each in ${pids}; do echo $each; kill -KILL $each || :; done`)) !== '';
  }

  pause(): void {
    this.state = 'paused';
    this.machine.signal('SIGSTOP');
  }

  resume(): void {
    this.state = 'running';
    this.machine.signal('SIGCONT');
  }

  paste(line: string, timeoutMs: number): Promise<CommandResult> {
    const timeout = ['timeout', '--signal=INT', '--kill-after=2', String(timeoutMs / 1000)];
    const script = `cd ${this.path()}; exec "$@" ${line.replace(/^copyset /, '')} </dev/null`;
    const command = ['sh', '-c', script, 'sh', ...timeout, ...this.#commandOf({ program: 'copyset', args: [] })];
    const [program = '', ...args] = [...this.machine.under, ...command];
    const env = { PATH: process.env.PATH, HOME: this.path(), COPYSET_CONFIG: this.path(configFile) };
    return new Promise((resolve) => {
      execFile(program, args, { env, maxBuffer: 2 ** 26 }, (error, out, err) => {
        const code = error === null ? 0 : error.code;
        resolve({ code: typeof code === 'number' && !timeoutCodes.includes(code) ? code : 'interrupted', out, err });
      });
    });
  }

  /** The beginning of a command that runs a program with this machine's clock. */
  get #withClock(): string[] {
    if (!this.#hardware.hasOwnClock) return [];
    return [
      'env',
      ...fakeTimeVariables(),
      `FAKETIME_TIMESTAMP_FILE=${this.path('clock')}`,
      'FAKETIME_CACHE_DURATION=1',
      'NO_FAKE_STAT=1',
    ];
  }

  setClock(aheadMs: number): void {
    const file = join(this.machine.files, 'clock');
    writeFileSync(`${file}.new`, `${aheadMs < 0 ? '' : '+'}${aheadMs / 1000}\n`);
    renameSync(`${file}.new`, file);
    this.clockAheadMs = aheadMs;
    this.clockSettings.push({ atMs: now(), aheadMs });
  }

  async installDisk(disk: string, sizeMiB: number): Promise<void> {
    if (this.disks.has(disk)) {
      this.#failDisk(disk);
      await this.#shell(`umount --lazy ${disk}; rm ${this.#imageOf(disk)}`);
    }
    this.disks.set(disk, sizeMiB);
    await this.#shell(`mkdir -p ${disk}; mkfs.ext4 -q -m 0 -b 4096 -J size=4 ${this.#imageOf(disk)} ${sizeMiB}M`);
    await this.#mount(disk);
  }

  async cutPower(): Promise<void> {
    await this.kill();
    for (const disk of this.disks.keys()) this.#failDisk(disk);
    for (const disk of this.disks.keys()) {
      await this.#shell(`umount ${disk}`);
      await this.#mount(disk);
    }
  }

  async saveDisks(folder: string): Promise<void> {
    this.pause();
    await this.#shell(`mkdir ${folder}; cp -a --sparse=always ${[...this.disks.keys()].join(' ')} ${folder}`);
    this.resume();
  }

  async restoreDisks(folder: string, disks: readonly string[]): Promise<void> {
    for (const disk of disks) {
      await this.installDisk(disk, this.disks.get(disk) ?? 0);
      await this.#shell(`[ ! -d ${folder}/${disk} ] || cp -a ${folder}/${disk} .`);
      await this.freeDisk(disk);
    }
  }

  async fillDisk(disk: string): Promise<void> {
    // The allocation takes all free space before it fails.
    await this.#shell(`! fallocate -l 2G ${disk}/filler`);
  }

  async freeDisk(disk: string): Promise<void> {
    await this.#shell(`rm -f ${disk}/filler; sync -f ${disk}`);
  }

  injectDefect(): never {
    throw new Error('A real disk cannot fail or delay single calls.');
  }

  async syncDisk(disk: string): Promise<void> {
    await this.#shell(`sync -f ${disk}`);
  }

  async hideFolders(folders: readonly string[]): Promise<void> {
    for (const folder of folders) await this.#shell(`mount -t tmpfs none ${folder}`);
  }

  saveEtcd(file: string): Promise<boolean> {
    const saving = this.#shell(`timeout 10 etcdctl --endpoints=${this.address}:2379 snapshot save ${file}`);
    return saving.then(() => true).catch(() => false);
  }

  async restoreEtcd(file: string, flags: readonly string[]): Promise<void> {
    const directory = flags.find((flag) => flag.startsWith('--data-dir='))?.split('=')[1];
    await this.#shell(`rm -rf ${directory}; etcdutl snapshot restore ${file} ${flags.join(' ')}`);
  }

  async createPostgres(directory: string): Promise<void> {
    const initdb = `${asUser.join(' ')} ${findPostgres()?.initdb} --no-sync -U copyset -A trust`;
    await this.#shell(`[ -d ${directory} ] || ${initdb} ${directory}
      echo 'host all all all trust' >> ${directory}/pg_hba.conf
      sync -f ${directory}`);
  }

  #imageOf(disk: string): string {
    return this.#hardware.hasDisksInMemory ? `/dev/shm/${disk}` : this.path(`${disk}.image`);
  }

  async #mount(disk: string): Promise<void> {
    await this.#shell(`mount -o loop,noatime,noauto_da_alloc,noinit_itable,commit=300 ${this.#imageOf(disk)} ${disk}`);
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
