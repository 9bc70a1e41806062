/**
 * A real Kubernetes with three machines, which have Copyset's image. See tools/engines/kubernetes.
 *
 * Each test file starts its own cluster, unless COPYSET_KUBERNETES names the folder of one that main.ts runs.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { cp, mkdtemp, rm, rmdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { compile } from '../../../../deploy/npm/build.ts';
import { installIfPossible } from '../../../../tools/engines/debian.ts';
import { root } from '../../../../tools/process.ts';
import { clients, programsOf, servers } from '../conda.ts';
import { whyNoDaemon } from '../docker.ts';
import { releaseFile } from '../release-files.ts';

const execute = promisify(execFile);
const scripts = join(root, 'tools/engines/kubernetes');
const skipReason =
  whyNoDaemon() ??
  installIfPossible('dnsmasq', 'dnsmasq-base') ??
  installIfPossible('cc', 'gcc') ??
  installIfPossible('CNI', 'containernetworking-plugins', () => existsSync('/usr/lib/cni/ptp'));
const tools =
  skipReason === undefined ? await programsOf('kubernetes', [...clients, ...servers]) : { missing: skipReason };
const PATH = [dirname(process.execPath), ...('bin' in tools ? [tools.bin] : []), process.env.PATH].join(':');

export const whyNoCluster = 'missing' in tools ? tools.missing : undefined;
/** Pods and tests reach servers at this address that were started with `Cluster.command`. */
export const controlAddress = '198.18.0.1';

export class Cluster implements AsyncDisposable {
  readonly folder: string;
  readonly #cleanUp = new AsyncDisposableStack();

  private constructor(folder: string) {
    this.folder = folder;
  }

  static async open(): Promise<Cluster> {
    const running = process.env.COPYSET_KUBERNETES;
    if (running !== undefined) return new Cluster(running);
    const cluster = new Cluster(await mkdtemp(join(tmpdir(), 'copyset-kubernetes-')));
    try {
      await cluster.#start();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  async #start(): Promise<void> {
    this.#cleanUp.defer(() => this.#removeFiles());
    // The ctr of Debian 12 does not read compressed archives.
    await execute('gunzip', [await releaseFile('image', join(this.folder, 'images'))]);
    const env = { ...process.env, PATH };
    const control = spawn(join(scripts, 'start.sh'), [this.folder], { env, stdio: ['pipe', 'pipe', 'inherit'] });
    const exit = once(control, 'exit');
    this.#cleanUp.defer(async () => {
      control.stdin.end();
      await exit;
    });
    await Promise.race([once(control.stdout, 'data'), exit]);
    if (control.exitCode !== null) throw new Error('the control plane did not start');
    await Promise.all(['node1', 'node2', 'node3'].map((name) => this.#manage('add', name)));
  }

  /** The cluster's mounts exist only in its own namespaces, so this cannot follow one. */
  async #removeFiles(): Promise<void> {
    const containers = globSync(`${this.folder}/machines/*/lib/containerd/io.containerd.runtime.v2.task/k8s.io/*`);
    for (const container of containers) {
      for (const group of globSync(`/sys/fs/cgroup/{,*/}k8s.io/${basename(container)}`)) {
        if (existsSync(group)) await rmdir(group);
      }
    }
    await rm(this.folder, { recursive: true, force: true });
  }

  get #namespaces(): string {
    return `/proc/${readFileSync(join(this.folder, 'pid'), 'utf8').trim()}/ns`;
  }

  /** The arguments for `spawn` that run a program where it reaches pods and Services, and finds kubectl and helm. */
  command(...words: readonly string[]): [program: string, args: string[]] {
    const variables = [`PATH=${PATH}`, `KUBECONFIG=${this.folder}/kubeconfig`, `HOME=${this.folder}`];
    return ['nsenter', [`--net=${this.#namespaces}/net`, 'env', ...variables, ...words]];
  }

  /** Returns the output of a `command`. It may begin with variables, as in a shell. */
  async run(...words: readonly string[]): Promise<string> {
    try {
      return (await execute(...this.command(...words), { maxBuffer: 2 ** 26 })).stdout;
    } catch (error) {
      const { stdout, stderr } = error as { stdout?: string; stderr?: string };
      throw new Error(`${words.join(' ')} failed:\n${stdout}${stderr}`);
    }
  }

  #enter(...words: readonly string[]): Promise<string> {
    return this.run(
      'nsenter',
      `--mount=${this.#namespaces}/mnt`,
      `--pid=${this.#namespaces}/pid_for_children`,
      ...words,
    );
  }

  async #manage(action: 'add' | 'kill', machine: string): Promise<void> {
    await this.#enter(join(scripts, 'machine.sh'), this.folder, action, machine.replace('node', ''));
  }

  /** The names of the machines that are running. Commands reach Services through the first. */
  get machines(): string[] {
    return globSync('*/pid', { cwd: join(this.folder, 'machines') })
      .map(dirname)
      .sort(new Intl.Collator('en', { numeric: true }).compare);
  }

  /** Where this process finds the /var/lib of a machine. Its local volumes are in `disks`. */
  filesOf(machine: string): string {
    return join(this.folder, 'machines', machine, 'lib');
  }

  /** Adds an empty machine, or switches on one that was killed. Returns its name. */
  async addMachine(name = `node${readdirSync(join(this.folder, 'machines')).length + 1}`): Promise<string> {
    await this.#manage('add', name);
    await this.#copyCode(name);
    return name;
  }

  /** Cuts the power of a machine. Kubernetes is not told. */
  killMachine(name: string): Promise<void> {
    return this.#manage('kill', name);
  }

  /** Makes an image of the files in `content`, for all present and future machines. */
  async addImage(name: string, content: string, entrypoint: readonly string[]): Promise<void> {
    const archive = join(this.folder, 'images', `${name.replace(/\W/g, '-')}.tar`);
    await execute('python3', [join(scripts, 'image.py'), name, content, JSON.stringify(entrypoint), archive]);
    await this.images('import', archive);
  }

  /** Runs `ctr images` for each machine. */
  async images(...args: readonly string[]): Promise<void> {
    for (const machine of this.machines) {
      const directory = join(this.folder, 'machines', machine);
      const mounts = `--mount=/proc/${readFileSync(join(directory, 'pid'), 'utf8').trim()}/ns/mnt`;
      await this.#enter(
        'nsenter',
        mounts,
        'ctr',
        '-a',
        `${directory}/containerd.sock`,
        '-n',
        'k8s.io',
        'images',
        ...args,
      );
    }
  }

  /** Puts the code of the work tree into the unpacked image, for new pods. This is much faster than a new image. */
  async reloadCode(): Promise<void> {
    await compile(join(this.folder, 'code'), '--noCheck', '--declaration', 'false');
    for (const machine of this.machines) await this.#copyCode(machine);
  }

  async #copyCode(machine: string): Promise<void> {
    const code = join(this.folder, 'code');
    if (!existsSync(code)) return;
    for (const target of globSync(`${this.filesOf(machine)}/containerd/*/snapshots/*/fs/usr/lib/copyset`)) {
      await cp(code, target, { recursive: true });
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanUp.disposeAsync();
  }
}
