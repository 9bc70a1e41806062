/**
 * A machine made of Linux namespaces, with its own network interface, host name, processes and files. Its first process
 * only waits for the end of its input. When the test ends in any way, that input closes, and the kernel kills
 * everything that runs on the machine.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { hasEnded } from '../../../../tools/engines/child.ts';
import { until } from '../../../support/until.ts';

/** Runs a command, and returns its output. Rejects if it fails. */
export async function run([program = '', ...args]: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, args)).stdout;
}

/**
 * Mounts the machine's own files, and hides those of all machines. Shared memory is private, because killed programs
 * leave theirs behind. Ignoring SIGCHLD makes the kernel reap orphans.
 *
 * The new mount namespace has private copies of the mounts of other tests. They are dropped, because they would keep
 * those tests' devices busy.
 */
const boot = `set -e
  for other in $(findmnt -rno TARGET | grep '^${tmpdir()}/copyset-' | tac); do umount -lc "$other" || true; done
  mount --bind "$1" "$2"
  mount -t tmpfs -o ro hidden "$(dirname "$1")"
  mount -t tmpfs shm /dev/shm
  echo "$3" > /proc/sys/kernel/hostname
  echo up
  exec env --ignore-signal=CHLD cat`;

const maxLogChars = 20_000;

type Identity = { readonly name: string; readonly address: string; readonly folder: string };

/** A real machine, or a simulated one from test/virtual/stories. */
export type AnyMachine = Omit<Machine, 'log' | 'pid' | 'programs' | 'stop'> & {
  /** Only a real machine has a log, and only a simulated one has a clock of its own. */
  readonly log?: string;
  setClock?(aheadMs: number): void;
};

export class Machine {
  readonly name: string;
  /** Its IP address. */
  readonly address: string;
  /** The folder of its own files as its programs see it. The path is the same on all machines. */
  readonly local: string;
  /** The same folder as the test sees it. */
  readonly files: string;
  /** The end of what the programs from `launch` have printed. */
  log = '';
  readonly #unshare: ChildProcess;

  private constructor({ name, address, folder }: Identity) {
    this.name = name;
    this.address = address;
    [this.local, this.files] = pathsIn(folder, name);
    const namespaces = ['--net', '--uts', '--ipc', '--pid', '--fork', '--mount-proc'];
    const first = ['sh', '-c', boot, 'sh', this.files, this.local, name];
    this.#unshare = spawn('unshare', [...namespaces, ...first], { stdio: ['pipe', 'pipe', 'inherit'] });
  }

  /** Use `Network.add`. */
  static async start(identity: Identity): Promise<Machine> {
    for (const path of pathsIn(identity.folder, identity.name)) await mkdir(path, { recursive: true });
    const machine = new Machine(identity);
    const printed = await machine.#unshare.stdout?.[Symbol.asyncIterator]().next();
    if (printed?.done !== false) throw new Error(`the namespaces of ${identity.name} could not be created`);
    return machine;
  }

  /** A process that is in the machine's network namespace. */
  get pid(): number {
    return this.#unshare.pid as number;
  }

  /** The beginning of a command that runs a program on this machine. */
  get under(): readonly string[] {
    const processes = `--pid=/proc/${this.pid}/ns/pid_for_children`;
    return ['nsenter', `--target=${this.pid}`, '--net', '--uts', '--ipc', '--mount', processes];
  }

  /** Starts a server, which runs until it gets a signal. */
  launch(command: readonly string[]): void {
    const [program = '', ...args] = [...this.under, ...command];
    const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const output of [child.stdout, child.stderr]) {
      output.on('data', (text) => {
        this.log = `${this.log}${text}`.slice(-maxLogChars);
      });
    }
  }

  /** Sends the signal to all programs on the machine. */
  signal(signal: NodeJS.Signals): void {
    for (const pid of this.programs()) signalIfRunning(pid, signal);
    if (signal === 'SIGSTOP') return;
    // nsenter stops itself when its child is stopped.
    for (const pid of processesIn('net', namespaceOf(this.pid, 'net'))) signalIfRunning(pid, 'SIGCONT');
  }

  /** Kills all programs on the machine, and waits until they have ended. Its network interface keeps answering. */
  async killPrograms(): Promise<void> {
    const haveEnded = () => {
      this.signal('SIGKILL');
      return this.programs().length === 0;
    };
    await until(`the programs of ${this.name} to end`, haveEnded, { withinMs: 60_000, pollMs: 50 });
  }

  async stop(): Promise<void> {
    if (hasEnded(this.#unshare)) return;
    await this.killPrograms();
    this.#unshare.stdin?.end();
    await once(this.#unshare, 'exit');
  }

  /** The process ids of the machine's programs as the test sees them, without its first process. */
  programs(): number[] {
    const all = processesIn('pid', namespaceOf(this.pid, 'pid_for_children'));
    const input = linkOf(`/proc/${this.pid}/fd/0`);
    return all.filter((pid) => linkOf(`/proc/${pid}/fd/0`) !== input);
  }
}

function pathsIn(folder: string, name: string): [local: string, files: string] {
  return [join(folder, 'local'), join(folder, 'machines', name)];
}

/** Throws unless the namespace is another than that of the test, because its processes are about to get signals. */
function namespaceOf(pid: number, kind: string): string {
  const namespace = readlinkSync(`/proc/${pid}/ns/${kind}`);
  if (namespace === readlinkSync(`/proc/self/ns/${kind}`)) throw new Error(`process ${pid} is not a machine`);
  return namespace;
}

function processesIn(kind: string, namespace: string): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger);
  return pids.filter((pid) => linkOf(`/proc/${pid}/ns/${kind}`) === namespace);
}

function linkOf(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined; // The process has ended.
  }
}

function signalIfRunning(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}
