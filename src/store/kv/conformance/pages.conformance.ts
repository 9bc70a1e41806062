/** Tests that pages are limited in bytes, and that nothing is lost between them. */
import { expect, test } from 'vitest';
import { emptyBytes, successor, utf8 } from '../../../base/bytes.ts';
import { maxPageBytes, minPageBytes } from '../kv.ts';
import { put, revisionOf, type WithKv } from './support.conformance.ts';

const valueBytes = 500_000;
const count = 11;

export function pagesConformance(withKv: WithKv): void {
  test(
    'large values come in shorter pages',
    withKv(async (kv) => {
      const written: number[] = [];
      for (let at = 0; at < count; at++)
        written.push(revisionOf(await kv.commit({ put: [put(`k${10 + at}`, new Uint8Array(valueBytes))] })));
      const [ranged, logged]: [number[], number[]] = [[], []];
      const take = (page: readonly { readonly revision: number }[], seen: number[]) => {
        expect(page.length).toBeLessThanOrEqual(Math.ceil(maxPageBytes / valueBytes));
        expect(page.length).toBeGreaterThanOrEqual(
          Math.min(count - seen.length, Math.floor(minPageBytes / valueBytes)),
        );
        seen.push(...page.map(({ revision }) => revision));
      };
      for (let from = emptyBytes; ranged.length < count;) {
        const { entries, more } = await kv.range({ from, to: utf8('l'), limit: 100 });
        take(entries, ranged);
        expect(more).toBe(ranged.length < count);
        from = successor(entries.at(-1)?.key ?? from);
      }
      while (logged.length < count) take(await kv.changes(logged.at(-1) ?? 0, 100), logged);
      expect([ranged, logged]).toEqual([written, written]);
      expect(await kv.verify()).toMatchObject({ records: count, problems: [] });
    }),
  );
}
