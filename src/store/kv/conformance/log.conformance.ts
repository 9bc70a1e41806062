/** Tests of the change log: order, content and trimming. */
import { expect, test } from 'vitest';
import { compareBytes, utf8 } from '../../../base/bytes.ts';
import type { Change, Revision } from '../kv.ts';
import { everything, put, putOne, refused, revisionOf, type WithKv } from './support.conformance.ts';

export function logConformance(withKv: WithKv): void {
  test(
    'changes come in commit order, complete and in pages',
    withKv(async (kv) => {
      const a = revisionOf(await kv.commit({ put: [put('b', '1'), put('a', '2')] }));
      const b = revisionOf(await kv.commit({ put: [put('c', '3')], delete: [utf8('a'), utf8('absent')] }));
      const c = revisionOf(await kv.commit({ delete: [utf8('b')] }));
      const all = [
        { revision: a, puts: [put('a', '2'), put('b', '1')], deletes: [] },
        { revision: b, puts: [put('c', '3')], deletes: [utf8('a')] },
        { revision: c, puts: [], deletes: [utf8('b')] },
      ];
      const sorted = async (after: Revision, limit: number) => (await kv.changes(after, limit)).map(inKeyOrder);
      expect(await sorted(0, 10)).toEqual(all);
      expect(await sorted(0, 2)).toEqual(all.slice(0, 2));
      expect(await sorted(a, 1)).toEqual(all.slice(1, 2));
      expect(await sorted(c, 10)).toEqual([]);
      expect(await sorted(c + 1000, 10)).toEqual([]);
      await refused(kv.changes(-1, 10), 'request.invalid');
      await refused(kv.changes(0, 0), 'request.invalid');
    }),
  );

  test(
    'trim deletes changes but no entries',
    withKv(async (kv) => {
      const [a, b, c] = [await putOne(kv, 'a'), await putOne(kv, 'b'), await putOne(kv, 'a')];
      const before = await everything(kv);
      await kv.trim(b);
      await kv.trim(a);
      expect((await kv.status()).trimmedTo).toBe(b);
      await refused(kv.changes(0, 10), 'kv.compacted');
      await refused(kv.changes(b - 1, 10), 'kv.compacted');
      expect((await kv.changes(b, 10)).map(({ revision }) => revision)).toEqual([c]);
      await kv.trim(c);
      expect(await kv.changes(c, 10)).toEqual([]);
      await refused(kv.trim(c + 1000), 'request.invalid');
      expect(await everything(kv)).toEqual(before);
      expect((await kv.status()).revision).toBeGreaterThanOrEqual(c);
      expect(await putOne(kv, 'd')).toBeGreaterThan(c);
    }),
  );
}

/** The order of puts and deletes within one commit does not matter. */
function inKeyOrder({ revision, puts, deletes }: Change) {
  return {
    revision,
    puts: [...puts].sort((left, right) => compareBytes(left.key, right.key)),
    deletes: [...deletes].sort(compareBytes),
  };
}
