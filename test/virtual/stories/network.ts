/**
 * Simulated machines for stories. The methods are those of the real machines in test/store/cluster/machines, so
 * test/support/machine-sites.ts starts sites on either kind.
 */
import { addMachine, findMachine, type VirtualMachine } from '../machine.ts';
import { blockConnections, dropPackets, heal, removeRoutes } from '../network/links.ts';
import { sleep } from '../scheduler.ts';
import { onMachine, programsOn } from './children.ts';

// An import would give the real modules.
const { mkdirSync, mkdtempSync, rmSync } = process.getBuiltinModule('node:fs');
const { spawn } = process.getBuiltinModule('node:child_process');

export class StoryMachine {
  readonly name: string;
  readonly address: string;
  /** The folder of its files, as its programs and as the test see it. */
  readonly local: string;
  readonly files: string;
  /** The beginning of a command that runs a program on this machine. */
  readonly under: readonly string[];
  readonly virtual: VirtualMachine;

  constructor(name: string) {
    // An earlier test of the same file may have used the name.
    this.virtual = findMachine(name) ?? addMachine(name);
    this.name = name;
    this.address = this.virtual.address;
    this.local = `/machines/${name}`;
    this.files = this.local;
    this.under = [onMachine, name];
    this.setClock(0);
    mkdirSync(this.files, { recursive: true });
  }

  /** Starts a server, which runs until it gets a signal. */
  launch(command: readonly string[]): void {
    spawn(onMachine, [this.name, ...command]);
  }

  /** Sends the signal to all programs on the machine. SIGSTOP pauses them, and SIGCONT lets them continue. */
  signal(signal: NodeJS.Signals): void {
    for (const program of programsOn(this.virtual)) program.signal(signal);
  }

  async killPrograms(): Promise<void> {
    this.signal('SIGKILL');
    await sleep(10);
  }

  /** Sets the error of its wall clock. */
  setClock(aheadMs: number): void {
    this.virtual.clockAheadMs = aheadMs;
  }
}

type Machines = readonly { readonly name: string }[];

const unwrap = (machines: Machines) => machines.map(({ name }) => findMachine(name) as VirtualMachine);

/** The test reaches every machine whatever is cut. `await using` ends all programs and deletes their files. */
export class VirtualNetwork {
  /** For the files that all machines read. */
  readonly folder = mkdtempSync('/tmp/network-');
  readonly #machines: StoryMachine[] = [];

  async add(name: string): Promise<StoryMachine> {
    const machine = new StoryMachine(name);
    this.#machines.push(machine);
    return machine;
  }

  async cut(left: Machines, right: Machines): Promise<void> {
    await Promise.all([this.dropPackets(left, right), this.dropPackets(right, left)]);
  }

  async removeRoutes(left: Machines, right: Machines): Promise<void> {
    removeRoutes(unwrap(left), unwrap(right));
  }

  async dropPackets(from: Machines, to: Machines): Promise<void> {
    dropPackets(unwrap(from), unwrap(to));
  }

  async blockConnections(from: Machines, to: Machines): Promise<void> {
    blockConnections(unwrap(from), unwrap(to));
  }

  async heal(): Promise<void> {
    heal();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#machines.map((machine) => machine.killPrograms()));
    for (const { files } of this.#machines) rmSync(files, { recursive: true, force: true });
    heal();
  }
}
