/** SQLite reads without waiting, so a loop of reads must pause now and then, or no request would be served. */
import { setImmediate as nextTurn } from 'node:timers/promises';

/** One unit is about the cost of one small entry of a page. */
const unitsPerTurn = 1_000;
const unitsPerCall = 4;
const bytesPerUnit = 1024;

export class ReadBudget {
  #units = 0;
  #renewal: Promise<void> | undefined;

  get isSpent(): boolean {
    return this.#units >= unitsPerTurn;
  }

  spend(entries: number, bytes: number): void {
    this.#units += unitsPerCall + entries + bytes / bytesPerUnit;
  }

  /** Resolves in the next turn of the event loop. Callers continue in the order of their calls. */
  renew(): Promise<void> {
    this.#renewal ??= nextTurn().then(() => {
      this.#units = 0;
      this.#renewal = undefined;
    });
    return this.#renewal;
  }
}
