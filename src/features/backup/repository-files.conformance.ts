/** The tests that every driver of repository-files.ts must pass. */
import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import { MiB } from '../../base/units.ts';
import type { RepositoryFiles } from './repository-files.ts';

/** `open` returns a new, empty repository. */
export function repositoryFilesConformance(open: () => Promise<RepositoryFiles>): void {
  const withFiles = (work: (files: RepositoryFiles) => Promise<void>) => async () => {
    const files = await open();
    try {
      await work(files);
    } finally {
      await files.close();
    }
  };
  const text = (bytes: Uint8Array | undefined) => bytes && Buffer.from(bytes).toString();
  const list = async (files: RepositoryFiles, folder: string) =>
    (await Array.fromAsync(files.list(folder, {}))).map(({ name, bytes }) => `${name} ${bytes}`).sort();

  test(
    'stores, replaces, lists and deletes files',
    withFiles(async (files) => {
      expect([await list(files, 'packs'), await files.get('packs/a', undefined, {})]).toEqual([[], undefined]);
      await files.delete('packs/a', {});
      await files.put('packs/a', [utf8('old')], {});
      await files.put('packs/a', [utf8('one '), utf8('two')], {});
      await files.put('packs/b.1', [utf8('b')], {});
      await files.put('packs-2/c', [utf8('c')], {});
      await files.put('packs/sub/d', [utf8('dd')], {});
      expect(await list(files, 'packs')).toEqual(['a 7', 'b.1 1', 'sub/d 2']);
      await files.delete('packs/sub/d', {});
      expect(text(await files.get('packs/a', undefined, {}))).toBe('one two');
      await files.delete('packs/a', {});
      expect(await list(files, 'packs')).toEqual(['b.1 1']);
      expect(await files.get('packs/a', { from: 0, to: 1 }, {})).toBeUndefined();
    }),
  );

  test(
    'clips ranges to the end of the file',
    withFiles(async (files) => {
      await files.put('packs/a', [utf8('0123456789')], {});
      const read = async (from: number, to: number) => text(await files.get('packs/a', { from, to }, {}));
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
    withFiles(async (files) => {
      const content = seededRandom(1).bytes(3 * MiB);
      const pieces = Array.from({ length: 3 * 1024 }, (_, at) => content.subarray(at * 1024, (at + 1) * 1024));
      await files.put('packs/large', pieces, {});
      expect(Buffer.from(content).equals((await files.get('packs/large', undefined, {})) ?? utf8(''))).toBe(true);
    }),
  );
}
