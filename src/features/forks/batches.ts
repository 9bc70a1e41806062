/** Divides the records of a page among commits. */
import type { ForkChange } from '../../store/catalog/plan-versions.ts';

/** A batch ends with the entry that reaches one of these limits. */
type BatchLimits = { readonly entries: number; readonly bytes: number };

export function* batchesOf<T extends ForkChange>(all: readonly T[], limits: BatchLimits): Generator<readonly T[]> {
  let [start, bytes] = [0, 0];
  for (const [at, { key, value }] of all.entries()) {
    // The catalog counts each key twice.
    bytes += 2 * key.byteLength + (value?.byteLength ?? 0);
    if (at + 1 - start < limits.entries && bytes < limits.bytes && at + 1 < all.length) continue;
    yield all.slice(start, at + 1);
    start = at + 1;
    bytes = 0;
  }
}
