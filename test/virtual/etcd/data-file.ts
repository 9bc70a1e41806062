/** The file of a member on its simulated disk. It names an entry of log.ts, and so does a snapshot. */
import { dirname, join } from 'node:path';
import { calls } from '../files/calls.ts';
import { diskAt, type VirtualDisk } from '../files/disk.ts';
import { random } from '../random.ts';
import { current } from '../scheduler.ts';
import { keepCheckpoint, type State, stateAt } from './log.ts';

const usualSyncMs = 2;

export const dataFileIn = (directory: string): string => join(directory, 'member', 'snap', 'db');

const contentOf = (entry: number): string => `entry ${String(entry).padStart(10, '0')}\n`;

/** Creates a file that survives a loss of power. */
export function saveEntry(path: string, entry: number): void {
  calls.mkdirSync(dirname(path), { recursive: true });
  calls.writeFileSync(path, contentOf(entry), { flush: true });
  for (let name = path; name !== '/'; name = dirname(name)) {
    const descriptor = calls.openSync(dirname(name), 'r');
    calls.fsyncSync(descriptor);
    calls.closeSync(descriptor);
  }
}

export function readState(path: string): State {
  const state = stateAt(Number(/^entry (\d{10})\n$/.exec(calls.readFileSync(path, 'utf8'))?.[1]));
  if (state === undefined) throw new Error(`${path} is damaged.`);
  return state;
}

export class DataFile {
  state: State;
  readonly #owner = current();
  readonly #disk: VirtualDisk;
  readonly #descriptor: number;

  /** A member without a file starts empty and gets the leader's data. Real etcd would first have to be added again. */
  constructor(directory: string) {
    const path = dataFileIn(directory);
    if (!calls.existsSync(path)) saveEntry(path, 0);
    this.state = readState(path);
    this.#disk = diskAt(path);
    this.#descriptor = calls.openSync(path, 'r+');
    this.#owner.resources.add({ release: () => keepCheckpoint(this.state) });
  }

  get isWritable(): boolean {
    return !this.#disk.hasFailed && !this.#disk.isHung;
  }

  /** How long the next sync takes. */
  syncMs(): number {
    return (usualSyncMs + this.#disk.delayMs) * (0.5 + random());
  }

  /** Like etcd, the process ends if its disk reports an error. */
  write(state: State): void {
    if (state.entry === this.state.entry) return;
    try {
      calls.writeSync(this.#descriptor, contentOf(state.entry), 0);
      calls.fsyncSync(this.#descriptor);
      this.state = state;
    } catch (error) {
      this.#owner.crash(error);
    }
  }
}
