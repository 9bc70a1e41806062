/** This program uses what each release has written to S3, HDFS and PostgreSQL. */
import { readdir, readFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { describe, expect, test } from 'vitest';
import { hex } from '../../../../src/base/bytes.ts';
import { openCatalogAt } from '../../../../src/store/startup/catalog/catalog-url.ts';
import { driverOf } from '../../../../src/store/startup/volumes/volume-drivers.ts';
import { readWholeBlock } from '../../../../src/store/volume/read-block.ts';
import { whyNoHdfs } from '../../../../tools/engines/hdfs.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { blocks, deletedBlock, entry, exampleVolume, places, startDatabase } from './engines.ts';
import { openExample, releasesWith } from './examples.ts';

const missing = { s3: undefined, hdfs: await whyNoHdfs(), postgres: whyNoPostgres() };

describe.each(releasesWith('engines.tar.zst'))('release %s', { timeout: 400_000 }, (release) => {
  test.for(['s3', 'hdfs'] as const)('its volume in %s is read and written', async (engine, { skip }) => {
    skip(missing[engine] !== undefined, missing[engine]);
    await using stack = new AsyncDisposableStack();
    const folder = join(stack.use(await openExample(release, 'engines')).path, engine);
    const place = await places[engine](stack);
    for (const file of await readdir(folder, { recursive: true, withFileTypes: true })) {
      const path = join(file.parentPath, file.name);
      if (file.isFile()) await place.write(relative(folder, path), await readFile(path));
    }
    const volume = stack.adopt(await driverOf(place.url).open(place.url, exampleVolume), (opened) => opened.close());
    expect(await volume.stat(deletedBlock.address)).toBeUndefined();
    await volume.put(deletedBlock);
    for (const { address, payload } of [...blocks, deletedBlock])
      expect(Buffer.concat(payload).equals(await readWholeBlock(volume, address))).toBe(true);
  });

  test('its catalog in PostgreSQL is read and written', async ({ skip }) => {
    skip(missing.postgres !== undefined, missing.postgres);
    await using stack = new AsyncDisposableStack();
    const { path } = stack.use(await openExample(release, 'engines'));
    const database = await startDatabase(stack);
    database.run('psql', '--set=ON_ERROR_STOP=1', '--file', join(path, 'postgres.sql'));
    const kv = stack.adopt(await openCatalogAt(database.url), (opened) => opened.close());
    const { entries } = await kv.range({ from: Uint8Array.of(1), to: Uint8Array.of(255), limit: 10 });
    expect(entries.map(({ key, value }) => [hex(key), hex(value)])).toEqual([[hex(entry.key), hex(entry.value)]]);
    expect(await kv.commit({ expect: [{ kind: 'value', ...entry }], delete: [entry.key] })).toMatchObject({
      committed: true,
    });
  });
});
