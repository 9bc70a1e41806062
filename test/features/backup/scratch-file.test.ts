/** A disk loses a write to the scratch file of a job. */
import { existsSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { utf8 } from '../../../src/base/bytes.ts';
import { Records } from '../../../src/features/backup/records.ts';
import { Backups } from './in-memory.ts';

test.runIf(process.platform === 'linux')('the lost record is noticed', async () => {
  const { repository } = await Backups.start();
  using records = new Records(repository);
  const descriptors = readdirSync('/proc/self/fd').map((name) => `/proc/self/fd/${name}`);
  const isScratch = (path: string) => existsSync(path) && readlinkSync(path).includes(`${repository.workDir}/scratch`);
  const file = present(descriptors.find(isScratch), 'the scratch file');
  // These records do not fit into SQLite's cache.
  const many = Array.from({ length: 20_000 }, (_, at) => ({ key: utf8(`b${10_000 + at}`), value: Buffer.alloc(900) }));
  await records.apply(many, {});
  const before = readFileSync(file);
  await records.apply([{ key: utf8('a'), value: utf8('late') }], {});
  await records.requireAll({});
  writeFileSync(file, before);
  await expect(records.requireAll({})).rejects.toThrow('scratch file');
});
