/** An edge starts on the directory of an earlier release, and keeps all that it cannot get from its upstream. */
import { randomBytes } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { expect, test } from 'vitest';
import { lowestFormatLevel } from '../../../src/contracts/storage/format-level.ts';
import { parseToken, printToken } from '../../../src/features/edge/site/token.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'models';
const weights = randomBytes(300_000);

/** Up to level 6, values had no checksums. The log is left out, because nothing reads it. */
async function useLayoutOfLevel6(path: string): Promise<void> {
  const current = new DatabaseSync(path);
  const rows = current.prepare('SELECT key, value FROM entries').all() as { key: Uint8Array; value: Uint8Array }[];
  current.close();
  await rm(path);
  using database = new DatabaseSync(path);
  database.exec('CREATE TABLE entries (key BLOB NOT NULL PRIMARY KEY, value BLOB NOT NULL, revision INTEGER NOT NULL)');
  database.exec('CREATE TABLE meta (name TEXT NOT NULL PRIMARY KEY, value ANY NOT NULL)');
  for (const { key, value } of rows)
    database.prepare('INSERT INTO entries VALUES (?, ?, 1)').run(key, value.subarray(0, -4));
}

test.each([undefined, 11])('with format %s, it keeps its token, addresses, pins and blocks', async (format) => {
  await using site = await TestSite.start('main');
  await site.admin.createBucket({ bucket: Bucket });
  await site.client().putObject({ Bucket, Key: 'pinned/weights', Body: weights });
  await using edge = await TestEdge.start(site.admin, 'near', [Bucket]);
  expect(await edge.run('warmup', `s3://${Bucket}/pinned/`)).toMatchObject({ code: 0 });
  const { pins } = edge.status;
  expect(pins).toHaveLength(1);
  await edge.stop();

  // Only the old catalog knows where the site is.
  const token = printToken({ ...parseToken(edge.grant.token), addresses: ['127.0.0.1:1'] });
  const settings = join(edge.directory, 'edge.json');
  await writeFile(settings, JSON.stringify({ format, token, budgetBytes: 2 ** 26 }));
  if (format === undefined) await useLayoutOfLevel6(join(edge.directory, 'catalog.sqlite'));
  await writeFile(join(edge.directory, 'catalog.sqlite.new'), 'of an attempt that has crashed');
  await edge.restart();

  await expect.poll(() => edge.status.pins, { timeout: 60_000 }).toEqual(pins);
  expect((await download(edge.client(), Bucket, 'pinned/weights')).equals(weights)).toBe(true);
  expect(edge.status.bytesFrom).toMatchObject({ site: 0, disk: weights.byteLength });
  expect(JSON.parse(await readFile(settings, 'utf8'))).toMatchObject({ format: lowestFormatLevel, token });
});
