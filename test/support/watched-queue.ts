import { equalBytes } from '../../src/base/bytes.ts';
import { allRepairs } from '../../src/store/catalog/repair-queue.ts';
import type { Kv } from '../../src/store/kv/kv.ts';

/** Awaits `before` ahead of each read of the repair queue, as a slow or failing database would. */
export function beforeQueueReads(kv: Kv, before: () => unknown): void {
  const range = kv.range.bind(kv);
  kv.range = async (query, options) => {
    if (query.to !== undefined && equalBytes(query.to, allRepairs.to)) await before();
    return range(query, options);
  };
}
