import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemRandom } from '../../../base/random.ts';
import type { DiskLock } from '../../disk/disk.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { beginRun, endRun } from './run.ts';

describe.runIf(process.platform === 'linux')('the run of a store', () => {
  let folder: string;
  let path: string;
  let lock: DiskLock;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-run-'));
    path = join(folder, 'store');
    await openOsDisk(path).makeDirectory('');
    lock = await openOsDisk(path).lock('lock');
  });
  afterEach(async () => {
    await lock.release();
    await rm(folder, { recursive: true });
  });

  const begin = (directory = path) => beginRun(openOsDisk(directory), systemRandom);

  it('continues after a crash', async () => {
    const run = await begin();
    expect(run).toMatch(/^[0-9a-f]{16}$/);
    await lock.release(); // as the kernel does
    lock = await openOsDisk(path).lock('lock');
    expect(await begin()).toBe(run);
  });

  it('ends before the directory is unlocked', async () => {
    const run = await begin();
    await endRun(openOsDisk(path), lock);
    lock = await openOsDisk(path).lock('lock');
    expect(await begin()).not.toBe(run);
  });

  it('does not continue in a copy of the directory', async () => {
    const run = await begin();
    const copy = join(folder, 'copy');
    await cp(path, copy, { recursive: true });
    expect(await begin(copy)).not.toBe(run);
  });

  it('begins anew if its file is damaged', async () => {
    const run = await begin();
    await writeFile(join(path, 'run.json'), '{"format":"copyset-run"');
    const next = await begin();
    expect(next).toMatch(/^[0-9a-f]{16}$/);
    expect(next).not.toBe(run);
  });
});
