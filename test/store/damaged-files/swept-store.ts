/** A store whose files were saved at two moments, so that every case of the sweep can begin with the same ones. */

import { execFile } from 'node:child_process';
import { link, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { rotated } from '../../../src/base/encryption/master-keys.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { changeMasterKeys } from '../../../src/store/startup/master-key-file.ts';
import { until } from '../../support/until.ts';
import { isWhole } from '../../support/whole.ts';
import { type Machine, ManagedSite, runHere } from '../managed-etcd/managed-site.ts';
import { Content } from './content.ts';
import { type FaultName, faults } from './faults.ts';

export type Shape = 'one server' | 'three nodes';
type Moment = 'older' | 'latest';

const run = promisify(execFile);

export class SweptStore {
  readonly shape: Shape;
  readonly content = new Content();
  readonly machines: readonly Machine[];
  /** The machine whose files are damaged. */
  readonly victim: Machine;
  readonly #site: ManagedSite;

  static async create(shape: Shape): Promise<SweptStore> {
    return new SweptStore(shape, await ManagedSite.create({ disks: shape === 'one server' ? 6 : 2 }));
  }

  constructor(shape: Shape, site: ManagedSite) {
    this.shape = shape;
    this.#site = site;
    this.machines = (shape === 'one server' ? ['a'] : ['a', 'b', 'c']).map((name) => site.machine(name));
    this.victim = site.machine(shape === 'one server' ? 'a' : 'b');
  }

  /** The repository, and the flag for its key. */
  get backup(): string[] {
    return [join(this.victim.root, 'backup'), '--backup-key-file', join(this.victim.root, 'backup-key')];
  }

  /** Both moments follow a crash, which leaves more kinds of files than a clean stop. */
  async fill(): Promise<void> {
    await this.#found();
    await this.victim.json('bucket', 'create', 'copies');
    await this.victim.json('bucket', 'create', 'coded', '--erasure', this.shape === 'one server' ? '4+2' : '3+3');
    await this.#write(1);
    await this.stop('SIGKILL');
    await this.#save('older');
    await changeMasterKeys(join(this.#site.root, 'master-key'), (keys) => rotated(keys, systemRandom));
    await this.#handOutMasterKey();
    for (const [round, signal] of [
      [2, 'SIGTERM'],
      [3, 'SIGKILL'],
    ] as const) {
      await Promise.all(this.machines.map((machine) => this.start(machine)));
      await this.#write(round);
      await this.stop(signal);
    }
    await this.#save('latest');
    for (const { root, directory } of this.machines) await link(join(directory, 'lock'), `${root}-lock`);
  }

  start(machine: Machine, ...flags: readonly string[]): Promise<void> {
    const ofServer = ['--listen', new URL(machine.endpoint).host, '--volumes', machine.volumes.join()];
    const ofBackups = ['--backup-url', ...this.backup, '--backup-schedule', 'off', '--drill-schedule', 'off'];
    const ofPruning = ['--backup-keep-all', '0ms', '--backup-keep-daily', '0', '--backup-keep-weekly', '0'];
    return machine.start([
      ...['--master-key-file', join(machine.root, 'master-key')],
      ...(this.shape === 'one server' ? [...ofServer, ...ofBackups, ...ofPruning] : ['--catalog-copy-period', '5s']),
      ...flags,
    ]);
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await Promise.all(this.machines.map((machine) => machine.stop(signal)));
    const hasEnded = () =>
      run('pgrep', ['-f', `data-dir=${this.#site.root}`]).then(
        () => false,
        () => true,
      );
    await until('the end of etcd', hasEnded, { pollMs: 50 });
  }

  /** Returns the victim's files by their kind, which is the path without its numbers and ids. */
  async filesByKind(): Promise<Map<string, string[]>> {
    const root = this.#saved('latest', this.victim);
    const entries = await readdir(root, { recursive: true, withFileTypes: true });
    const paths = entries
      .filter((each) => each.isFile())
      .map((each) => relative(root, join(each.parentPath, each.name)));
    const kindOf = (path: string) =>
      path.replace(/\b(?!db\b|ca\.pem)[\da-f]{2,}\b|[\dA-Z]{16,}|\d+/g, 'N').replace(/N(\W?N)+/g, 'N');
    return Map.groupBy(paths.toSorted(), kindOf);
  }

  /** Stops the store, and puts back all files. */
  async reset(): Promise<void> {
    await this.stop('SIGKILL');
    await Promise.all(this.machines.map((machine) => replace(machine.root, this.#saved('latest', machine))));
    // With another lock file, a server would take its data directory for a copy.
    for (const { root, directory } of this.machines) {
      await rm(join(directory, 'lock'));
      await link(`${root}-lock`, join(directory, 'lock'));
    }
  }

  /** Puts back all files, and damages the first of `paths` to which the fault applies. Returns that path, if any. */
  async damage(paths: readonly string[], fault: FaultName, seed: string): Promise<string | undefined> {
    for (const path of paths) {
      const bytes = await readFile(join(this.#saved('latest', this.victim), path));
      const older = await readFile(join(this.#saved('older', this.victim), path)).catch(() => undefined);
      const damaged = faults[fault]({ bytes, older, seed });
      if (damaged?.equals(bytes)) continue;
      await this.reset();
      const file = join(this.victim.root, path);
      await (damaged === undefined ? rm(file) : writeFile(file, damaged));
      return path;
    }
    return undefined;
  }

  /** Does what an operator does with a copy of the file. */
  async restore(path: string): Promise<void> {
    await replace(join(this.victim.root, path), join(this.#saved('latest', this.victim), path));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#site[Symbol.asyncDispose]();
  }

  async #found(): Promise<void> {
    const site = this.#site;
    await runHere('encryption', 'create-master-key', join(site.root, 'master-key'));
    for (const { root } of this.machines) await mkdir(root);
    await this.#handOutMasterKey();
    if (this.shape === 'one server') {
      await mkdir(join(this.victim.root, 'backup'));
      await runHere('backup', 'create-key', join(this.victim.root, 'backup-key'));
      await this.start(this.victim);
      site.rootKey = JSON.parse(await readFile(join(this.victim.directory, 'root-key.json'), 'utf8'));
      return;
    }
    await site.init('a');
    await site.join('b');
    await site.join('c');
    await site.untilVoters(3);
    await this.stop('SIGTERM');
    await Promise.all(this.machines.map((machine) => this.start(machine)));
    await this.#untilSafe();
  }

  async #handOutMasterKey(): Promise<void> {
    for (const { root } of this.machines) await replace(join(root, 'master-key'), join(this.#site.root, 'master-key'));
  }

  async #write(round: number): Promise<void> {
    await this.#untilSafe();
    await this.content.write(this.victim, round);
    if (this.shape === 'one server') await this.victim.json('backup', 'create');
    else {
      const hasCopy = (volume: string) => stat(join(volume, 'catalog-copy')).then(Boolean, () => false);
      await until('a copy of the catalog', async () =>
        (await Promise.all(this.victim.volumes.map(hasCopy))).includes(true),
      );
    }
    await this.#untilSafe();
  }

  async #untilSafe(): Promise<void> {
    await until('a safe store', async () => {
      const status = await this.victim.status().catch(() => undefined);
      return isWhole(status?.safety) && status.problems.length === 0;
    });
  }

  async #save(moment: Moment): Promise<void> {
    for (const machine of this.machines) await replace(this.#saved(moment, machine), machine.root);
  }

  #saved(moment: Moment, { name }: Machine): string {
    return join(this.#site.root, `${name}-${moment}`);
  }
}

async function replace(target: string, source: string): Promise<void> {
  await rm(target, { recursive: true, force: true });
  await run('cp', ['--archive', '--sparse=always', source, target]);
}
