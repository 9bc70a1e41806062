import { join } from 'node:path';
import { expect, test } from 'vitest';
import { withNewestCopy } from '../../../../src/features/backup/catalog-copy/read-copy.ts';
import { bucketKey } from '../../../../src/store/catalog/records/bucket.ts';
import { lastFrameMs, rootSecret } from './catalog-log.ts';
import { openExample, releasesWith } from './examples.ts';

test.each(releasesWith('catalog-log.tar.zst'))('the log of %s brings its snapshot forward', async (release) => {
  await using folder = await openExample(release, 'catalog-log');
  const place = { url: folder.path, rootSecret, workDir: join(folder.path, 'work') };
  const found = await withNewestCopy(place, async ({ atMs, skipped, recordsOf }) => {
    const keys = await Array.fromAsync(recordsOf('bucket'), ({ key }) => Uint8Array.from(key));
    return { atMs, skipped, keys };
  });
  const keys = ['kept', 'logged'].map((name) => Uint8Array.from(bucketKey(name)));
  expect(found).toEqual({ atMs: lastFrameMs, skipped: 0, keys });
});
