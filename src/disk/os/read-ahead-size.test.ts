import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hasEnoughReadAhead } from './read-ahead-size.ts';

test.each([
  { rotational: 1, kib: 128, isEnough: false },
  { rotational: 1, kib: 4096, isEnough: true },
  { rotational: 0, kib: 128, isEnough: true },
])('a disk and its partition: %j', async ({ rotational, kib, isEnough }) => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-devices-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  for (const name of ['queue', 'sda1']) await mkdir(join(folder, 'sda', name), { recursive: true });
  await writeFile(join(folder, 'sda/queue/rotational'), `${rotational}\n`);
  await writeFile(join(folder, 'sda/queue/read_ahead_kb'), `${kib}\n`);
  await symlink('sda', join(folder, '8:0'));
  await symlink('sda/sda1', join(folder, '259:300'));
  expect(await hasEnoughReadAhead(0x800n, folder)).toBe(isEnough);
  expect(await hasEnoughReadAhead(0x11_032cn, folder)).toBe(isEnough);
  expect(await hasEnoughReadAhead(0x2an, folder)).toBe(true);
});
