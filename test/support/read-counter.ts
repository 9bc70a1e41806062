/** Counts what is read from a catalog, for tests of cost. */
import { type Entry, type Kv, withCommit } from '../../src/store/kv/kv.ts';

export type ReadCost = { calls: number; entries: number; bytes: number };

export function countingReads(inner: Kv) {
  let cost: ReadCost = { calls: 0, entries: 0, bytes: 0 };
  const count = (entries: readonly Entry[]) => {
    cost.calls += 1;
    cost.entries += entries.length;
    for (const { value } of entries) cost.bytes += value.byteLength;
  };
  const kv: Kv = {
    ...withCommit(inner, inner.commit.bind(inner)),
    get: async (key, options) => {
      const entry = await inner.get(key, options);
      count(entry === undefined ? [] : [entry]);
      return entry;
    },
    range: async (query, options) => {
      const page = await inner.range(query, options);
      count(page.entries);
      return page;
    },
  };
  const costOf = async (work: () => Promise<unknown>): Promise<ReadCost> => {
    cost = { calls: 0, entries: 0, bytes: 0 };
    await work();
    return { ...cost };
  };
  return { kv, costOf };
}
