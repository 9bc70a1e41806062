/** A machine of test/virtual, with disks, a clock, and servers that start when it boots. */
import { appendFileSync, cpSync, existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { wordsOf } from '../../../support/shell-words.ts';
import { restoreSnapshot, saveSnapshot, startEtcd } from '../../../virtual/etcd/etcd.ts';
import { coverFolder, mountDisk, type VirtualDisk } from '../../../virtual/files/disk.ts';
import { newBootId, type VirtualMachine } from '../../../virtual/machine.ts';
import { setPower } from '../../../virtual/network/links.ts';
import type { VirtualProcess } from '../../../virtual/process.ts';
import { startProgram } from '../../../virtual/program.ts';
import { after, sleep } from '../../../virtual/scheduler.ts';
import { now } from '../../timeline.ts';
import { type CommandResult, configFile, type DiskDefect, type Exit, type Host, type Server } from '../backend.ts';

/** A command that has not ended this long after Ctrl-C is killed. */
const killAfterMs = 2_000;
const killMs = 20;

export class SimulatedHost implements Host {
  readonly machine: VirtualMachine;
  readonly name: string;
  readonly address: string;
  state: Host['state'] = 'down';
  readonly servers = new Map<string, Server>();
  readonly disks = new Map<string, number>();
  readonly exits: Exit[] = [];
  readonly clockSettings: { atMs: number; aheadMs: number }[] = [];
  readonly #logFolder: string;
  readonly #mounted = new Map<string, VirtualDisk>();
  readonly #processes = new Map<VirtualProcess, Server['program']>();
  /** The latest process of each server. */
  readonly #started = new Map<string, VirtualProcess>();

  constructor(machine: VirtualMachine, logFolder: string) {
    this.machine = machine;
    this.name = machine.name;
    this.address = machine.address;
    this.#logFolder = logFolder;
    mkdirSync(this.path(), { recursive: true });
  }

  get clockAheadMs(): number {
    return this.machine.clockAheadMs;
  }

  path(...parts: string[]): string {
    return join('/machines', this.name, ...parts);
  }

  outerPath(...parts: string[]): string {
    return this.path(...parts);
  }

  logOf(server: string): string {
    return join(this.#logFolder, `${this.name}.${server}.log`);
  }

  boot(): void {
    this.state = 'running';
    setPower(this.machine, true);
    for (const [name, server] of this.servers) {
      if (this.#started.get(name)?.isDead !== false) void this.#serve(name, server);
    }
  }

  async #serve(server: string, { program, args }: Server): Promise<void> {
    if (program !== 'copyset' && program !== 'etcd') throw new Error(`A simulated machine has no ${program}.`);
    const out = (text: string) => appendFileSync(this.logOf(server), text);
    out('');
    const started = program === 'etcd' ? startEtcd(this.machine, args) : startProgram(this.machine, args, { out });
    this.#started.set(server, started);
    const code = await this.#untilExit(started, program);
    if (this.state !== 'down' && this.servers.has(server)) this.exits.push({ server, code, atMs: now() });
  }

  async #untilExit(started: VirtualProcess, program: Server['program']): Promise<number | null> {
    this.#processes.set(started, program);
    const code = await started.exited;
    this.#processes.delete(started);
    return code;
  }

  async kill(): Promise<void> {
    this.state = 'down';
    for (const each of this.#processes.keys()) each.exit(null);
    await sleep(killMs);
  }

  async cutPower(): Promise<void> {
    setPower(this.machine, false);
    const killing = this.kill();
    for (const disk of this.#mounted.values()) disk.losePower();
    this.machine.bootId = newBootId();
    await killing;
  }

  async uninstall(server: string): Promise<void> {
    this.servers.delete(server);
    this.#started.get(server)?.exit(null);
    await sleep(killMs);
  }

  async killProgram(program: Server['program']): Promise<boolean> {
    const victims = [...this.#processes].filter(([, name]) => name === program);
    for (const [victim] of victims) victim.exit(null);
    await sleep(killMs);
    return victims.length > 0;
  }

  pause(): void {
    this.state = 'paused';
    for (const each of this.#processes.keys()) each.pause();
  }

  resume(): void {
    this.state = 'running';
    for (const each of this.#processes.keys()) each.resume();
  }

  setClock(aheadMs: number): void {
    this.machine.clockAheadMs = aheadMs;
    this.clockSettings.push({ atMs: now(), aheadMs });
  }

  async paste(line: string, timeoutMs: number): Promise<CommandResult> {
    const out: string[] = [];
    const err: string[] = [];
    // An operator may start a machine without its servers.
    setPower(this.machine, true);
    const command = startProgram(this.machine, wordsOf(line).slice(1), {
      out: (text) => out.push(text),
      err: (text) => err.push(text),
      environment: { HOME: this.path(), COPYSET_CONFIG: this.path(configFile) },
      workingDirectory: this.path(),
      // With a slow start, most interruptions would come too early, and two commands would rarely overlap.
      loadMs: 1,
    });
    let isInterrupted = false;
    const interrupt = () => {
      isInterrupted = true;
      command.signal('SIGINT');
      after(killAfterMs, () => command.exit(null));
    };
    after(timeoutMs, interrupt, command);
    const code = await this.#untilExit(command, 'copyset');
    return { code: isInterrupted || code === null ? 'interrupted' : code, out: out.join(''), err: err.join('') };
  }

  disk(name: string): VirtualDisk {
    const disk = this.#mounted.get(name);
    if (disk === undefined) throw new Error(`${this.name} has no disk named ${name}.`);
    return disk;
  }

  async installDisk(disk: string, sizeMiB: number): Promise<void> {
    this.disks.set(disk, sizeMiB);
    this.#mounted.set(disk, mountDisk(this.path(disk), sizeMiB));
  }

  async fillDisk(disk: string): Promise<void> {
    this.disk(disk).setFull(true);
  }

  async freeDisk(disk: string): Promise<void> {
    this.disk(disk).setFull(false);
  }

  injectDefect(name: string, defect: DiskDefect): () => number {
    const disk = this.disk(name);
    const apply = ({ isHung = false, delayMs = 0, errorRates = {} }: DiskDefect) => {
      disk.setHung(isHung);
      disk.setDelay(delayMs);
      disk.setErrors(errorRates);
    };
    const before = disk.disturbedCalls;
    apply(defect);
    return () => {
      apply({});
      return disk.disturbedCalls - before;
    };
  }

  async syncDisk(disk: string): Promise<void> {
    this.disk(disk).sync();
  }

  async saveDisks(folder: string): Promise<void> {
    mkdirSync(folder);
    for (const disk of this.disks.keys()) copyFolder(this.path(disk), join(folder, disk));
  }

  async restoreDisks(folder: string, disks: readonly string[]): Promise<void> {
    for (const disk of disks) {
      await this.installDisk(disk, this.disks.get(disk) ?? 0);
      if (existsSync(join(folder, disk))) copyFolder(join(folder, disk), this.path(disk));
      await this.syncDisk(disk);
    }
  }

  async hideFolders(folders: readonly string[]): Promise<void> {
    for (const folder of folders) coverFolder(folder, this.machine);
  }

  saveEtcd(file: string): Promise<boolean> {
    return saveSnapshot(this.machine, file).then(
      () => true,
      () => false,
    );
  }

  async restoreEtcd(file: string, flags: readonly string[]): Promise<void> {
    restoreSnapshot(file, flags);
  }

  createPostgres(): Promise<void> {
    return Promise.reject(new Error('A simulated machine has no PostgreSQL.'));
  }
}

function copyFolder(from: string, to: string): void {
  cpSync(from, to, { recursive: true, preserveTimestamps: true });
}
