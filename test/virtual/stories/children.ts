/** Lets `spawn` start Copyset and etcd as simulated processes, so that the same helpers serve both kinds of tests. */
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import { findMachine, type VirtualMachine } from '../machine.ts';
import { replaceModule } from '../modules.ts';
import type { VirtualProcess } from '../process.ts';
import { refuse } from '../runtime/unsimulated.ts';
import { after, current, tester } from '../scheduler.ts';

/** `on-machine NAME COMMAND…` runs a command on a machine other than the test's. */
export const onMachine = 'on-machine';

type Output = Record<'out' | 'err', (text: string) => void>;

const running = new Set<VirtualProcess>();

export function programsOn(machine: VirtualMachine): VirtualProcess[] {
  return [...running].filter((program) => program.machine === machine);
}

/** The part of `ChildProcess` that tests use. */
class Child extends EventEmitter {
  readonly stdout = new PassThrough();
  readonly stderr = new PassThrough();
  readonly pid: number;
  exitCode: number | null = null;
  signalCode: NodeJS.Signals | null = null;
  readonly #program: VirtualProcess;
  #lastSignal: NodeJS.Signals = 'SIGKILL';

  constructor(start: (output: Output) => VirtualProcess) {
    super();
    const writerOf = (stream: PassThrough) => (text: string) => void after(0, () => stream.write(text), tester);
    this.#program = start({ out: writerOf(this.stdout), err: writerOf(this.stderr) });
    this.pid = this.#program.id;
    running.add(this.#program);
    void this.#program.exited.then((code) => after(1, () => this.#reportEnd(code)));
  }

  kill(signal: NodeJS.Signals = 'SIGTERM'): boolean {
    if (this.#program.isDead) return false;
    this.#lastSignal = signal;
    this.#program.signal(signal);
    return true;
  }

  #reportEnd(code: number | null): void {
    running.delete(this.#program);
    this.exitCode = code;
    this.signalCode = code === null ? this.#lastSignal : null;
    for (const stream of [this.stdout, this.stderr]) stream.end();
    for (const event of ['exit', 'close']) this.emit(event, code, this.signalCode);
  }
}

function kill(pid: number, signal: NodeJS.Signals = 'SIGTERM'): true {
  const program = running.values().find(({ id }) => id === pid);
  if (program === undefined) throw Object.assign(new Error('kill ESRCH'), { code: 'ESRCH' });
  program.signal(signal);
  return true;
}

export async function installChildren(): Promise<void> {
  const start = ([command, ...args]: readonly string[], machine: VirtualMachine | undefined): Child => {
    const [first = '', ...rest] = args;
    if (machine === undefined || current() !== tester) return refuse(`This start of ${command}`);
    if (command === onMachine) return start(rest, findMachine(first));
    if (command === 'etcd') return new Child(({ err }) => startEtcd(machine, args, err));
    if (first.endsWith('bin/copyset.mjs')) return new Child((output) => startProgram(machine, rest, output));
    return refuse(`The program ${command}`);
  };
  const spawn = (command: string, args: readonly string[] = []) => start([command, ...args], tester.machine);
  replaceModule('node:child_process', { spawn });
  // The id of a simulated process must never reach a real one.
  Object.assign(process, { kill });
  // These load the program, which must find the replacement.
  const { startProgram } = await import('../program.ts');
  const { startEtcd } = await import('../etcd/etcd.ts');
}
