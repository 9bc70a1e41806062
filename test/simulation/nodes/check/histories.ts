/**
 * Records what clients were told about each key, and checks it. A key is a register whose value is the ETag of its
 * current object.
 */
import type { ObjectPath } from '../../../../src/store/object/store.ts';
import { findViolation, type Operation } from '../../../store/linearizability/checker.ts';
import { Violation } from '../../model/violation.ts';

/** The number of operations that an error message shows on each side of the wrong one. */
const context = 12;

export class Histories {
  readonly #byKey = new Map<string, Operation[]>();

  record({ bucket, key }: ObjectPath, operation: Operation): void {
    this.#byKey.getOrInsertComputed(`${bucket}/${key}`, () => []).push(operation);
  }

  /** Throws unless the history of every key is linearizable. */
  check(): void {
    for (const [key, history] of this.#byKey) {
      const wrong = findViolation(history);
      if (wrong === undefined) continue;
      const at = history.indexOf(wrong);
      const nearby = history.slice(Math.max(0, at - context), at + context).map(describe);
      throw new Violation(`the history of ${key} is not linearizable at ${describe(wrong)}\n${nearby.join('\n')}`);
    }
  }
}

function describe({ kind, value, onlyIf, calledMs, returnedMs }: Operation): string {
  const condition = onlyIf === undefined ? '' : ` if ${onlyIf.value}`;
  return `${calledMs.toFixed(1)} to ${returnedMs.toFixed(1)}: ${kind} ${value}${condition}`;
}
