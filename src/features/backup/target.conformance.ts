/** The tests that every driver of target.ts must pass. */
import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import type { Target } from './target.ts';

/** `open` returns a new, empty target. */
export function targetConformance(open: () => Promise<Target>): void {
  const withTarget = (work: (target: Target) => Promise<void>) => async () => {
    const target = await open();
    try {
      await work(target);
    } finally {
      await target.close();
    }
  };
  const text = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString();
  const list = async (target: Target, folder: string) =>
    (await Array.fromAsync(target.list(folder, {}))).map(({ name, bytes }) => `${name} ${bytes}`).sort();

  test(
    'stores, replaces, lists and deletes files',
    withTarget(async (target) => {
      expect([await list(target, 'packs'), await target.get('packs/a', undefined, {})]).toEqual([[], undefined]);
      await target.delete('packs/a', {});
      await target.put('packs/a', [utf8('old')], {});
      await target.put('packs/a', [utf8('one '), utf8('two')], {});
      await target.put('packs/b.1', [utf8('b')], {});
      await target.put('packs-2/c', [utf8('c')], {});
      expect(await list(target, 'packs')).toEqual(['a 7', 'b.1 1']);
      expect(text(await target.get('packs/a', undefined, {}))).toBe('one two');
      await target.delete('packs/a', {});
      expect(await list(target, 'packs')).toEqual(['b.1 1']);
      expect(await target.get('packs/a', { from: 0, to: 1 }, {})).toBeUndefined();
    }),
  );

  test(
    'clips ranges to the end of the file',
    withTarget(async (target) => {
      await target.put('packs/a', [utf8('0123456789')], {});
      const read = async (from: number, to: number) => text(await target.get('packs/a', { from, to }, {}));
      expect([await read(2, 5), await read(8, 50), await read(10, 11), await read(20, 30)]).toEqual([
        '234',
        '89',
        '',
        '',
      ]);
    }),
  );

  test(
    'stores a large file of many pieces',
    withTarget(async (target) => {
      const content = seededRandom(1).bytes(3 * MiB);
      const pieces = Array.from({ length: 3 * 1024 }, (_, at) => content.subarray(at * 1024, (at + 1) * 1024));
      await target.put('packs/large', pieces, {});
      expect(Buffer.from(content).equals((await target.get('packs/large', undefined, {})) ?? utf8(''))).toBe(true);
    }),
  );
}
