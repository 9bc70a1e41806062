/** Counts what happened in the simulation. A fault that never happened proves nothing, so it fails the run. */

import type { FaultSchedule } from '../../src/base/fault-schedule.ts';
import type { CollectionReport } from '../../src/store/object/collect/collector.ts';

/** The counts in a form that can be sent between threads. */
export type Counts = {
  readonly operations: ReadonlyMap<string, number>;
  readonly events: ReadonlyMap<string, number>;
  readonly faults: number;
  readonly done: number;
};

export class Tally {
  readonly #operations = new Map<string, number>();
  readonly #events = new Map<string, number>();
  #faults = 0;
  #done = 0;

  operated(name: string): void {
    this.#done += 1;
    add(this.#operations, name, 1);
  }

  /** Counts an event that affected the whole machine. */
  happened(what: string, step: string, times = 1): void {
    add(this.#events, `${what} ${step}`, times);
    this.#faults += times;
  }

  /** Counts a collection during writes; one that deletes nothing proves nothing. */
  collected(report: CollectionReport): void {
    for (const [what, blocks] of Object.entries(report)) add(this.#operations, `collect: ${what}`, blocks);
  }

  /** Adds the counts of a schedule. Faults that could have happened but did not count zero. */
  addSchedule(where: string, { fired }: FaultSchedule): void {
    for (const [fault, times] of fired) {
      add(this.#events, `${where} ${fault}`, times);
      this.#faults += times;
    }
  }

  get counts(): Counts {
    return { operations: this.#operations, events: this.#events, faults: this.#faults, done: this.#done };
  }

  addAll(other: Counts): void {
    for (const [name, times] of other.operations) add(this.#operations, name, times);
    for (const [name, times] of other.events) add(this.#events, name, times);
    this.#faults += other.faults;
    this.#done += other.done;
  }

  get faults(): number {
    return this.#faults;
  }

  get operations(): number {
    return this.#done;
  }

  /** Everything that could have happened and did not. */
  neverHappened(): string[] {
    return [...this.#operations, ...this.#events].filter(([, times]) => times === 0).map(([name]) => name);
  }

  lines(): string[] {
    return [...tableOf('operation', this.#operations), ...tableOf('fault at step', this.#events)];
  }
}

function add(counts: Map<string, number>, name: string, times: number): void {
  counts.set(name, (counts.get(name) ?? 0) + times);
}

function tableOf(what: string, counts: ReadonlyMap<string, number>): string[] {
  const rows = [...counts].toSorted(([left], [right]) => (left < right ? -1 : 1));
  return rows.map(([name, times]) => `${what}  ${name.padEnd(40)} ${String(times).padStart(9)}`);
}
