import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { changeMasterKeys, createMasterKeys } from './master-key-file.ts';

test('after an interrupted change of the master keys, the next one says which file to delete', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const path = join(folder, 'master-key');
  const keys = await createMasterKeys(path);
  await writeFile(`${path}.new`, '');
  await expect(changeMasterKeys(path, (same) => same)).rejects.toThrow(/delete \S+master-key\.new/);
  await rm(`${path}.new`);
  expect((await changeMasterKeys(path, (same) => same)).keys[0]?.id).toBe(keys.keys[0]?.id);
});
