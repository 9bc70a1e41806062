/** Drivers send concurrent calls together. This tests that each call still gets its own answer. */
import { expect, test } from 'vitest';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import type { Expectation, Kv } from '../kv.ts';
import { everything, put, revisionOf, type WithKv } from './support.conformance.ts';

const has = (key: string, value: string): Expectation => ({ kind: 'value', ...put(key, value) });

/** Each commit writes its key if that is absent. Returns the index of each failed expectation, or `ok`. */
async function createAtOnce(kv: Kv, keys: readonly string[], lease: string): Promise<readonly (number | 'ok')[]> {
  const create = (key: string) => {
    const expect = [has('epoch', '1'), { kind: 'absent', key: utf8(key) } as const, has('lease', lease)];
    return kv.commit({ expect, put: [put(key, 'new')] });
  };
  return (await Promise.all(keys.map(create))).map((result) => (result.committed ? 'ok' : result.failed));
}

export function batches(withKv: WithKv): void {
  test(
    'concurrent commits that share expectations fail together or alone',
    withKv(async (kv) => {
      await kv.commit({ put: [put('epoch', '1'), put('lease', 'held'), put('c', 'old')] });
      const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
      expect(await createAtOnce(kv, keys, 'ended')).toEqual([2, 2, 1, 2, 2, 2]);
      expect(await everything(kv)).toHaveLength(3);
      expect(await createAtOnce(kv, keys, 'held')).toEqual(['ok', 'ok', 1, 'ok', 'ok', 'ok']);
      const values = (await everything(kv)).map(({ value }) => fromUtf8(value));
      expect(values).toEqual(['new', 'new', 'old', 'new', 'new', '1', 'new', 'held']);
    }),
  );

  test(
    'concurrent short ranges get their own entries',
    withKv(async (kv) => {
      const revision = revisionOf(await kv.commit({ put: [put('a1', ''), put('a2', 'x'), put('c1', 'y')] }));
      const entry = (key: string, value: string) => ({ ...put(key, value), revision });
      const read = (from: string, to: string, limit: number) => kv.range({ from: utf8(from), to: utf8(to), limit });
      const ranges = await Promise.all([read('c', 'd', 1), read('b', 'c', 1), read('a', 'b', 1), read('a2', 'd', 2)]);
      expect(ranges.map(({ entries, more }) => ({ entries, more }))).toEqual([
        { entries: [entry('c1', 'y')], more: false },
        { entries: [], more: false },
        { entries: [entry('a1', '')], more: true },
        { entries: [entry('a2', 'x'), entry('c1', 'y')], more: false },
      ]);
      for (const range of ranges) expect(range.revision).toBeGreaterThanOrEqual(revision);
    }),
  );
}
