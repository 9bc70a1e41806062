/**
 * A volume is replaced by an older copy of itself. The copies that it misses must be repaired before they are needed.
 */
import { cp, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { loseVolumes } from './lose-volumes.ts';
import { StoredObjects } from './stored-objects.ts';

const start = () => startDev(directory, '--volumes', '3', '--replicas', '2', '--lost-after', '1s');

let directory: string;
let objects: StoredObjects;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'copyset-restored-'));
  objects = new StoredObjects();
});

afterEach(() => rm(directory, { recursive: true, force: true }));

test('a volume restored from a copy of last week is completed before another volume is lost', async () => {
  const dev = await start();
  await objects.write(dev, 30);
  await dev.end();
  await copyVolume('v1');
  const second = await start();
  await objects.write(second, 30);
  await second.end();
  await restoreVolume('v1');
  await using third = await start();
  await expect.poll(() => third.err).toContain('Volume was restored from an old copy');
  await expect.poll(() => third.err).toContain('Journal was restored from an old copy');
  await survivesLossOf('v2', third);
});

test('a volume restored from a copy that was made seconds before the last writes is completed too', async () => {
  const dev = await start();
  await objects.write(dev, 30);
  await dev.end();
  const second = await start();
  await objects.write(second, 1);
  await second.end('SIGKILL');
  await copyVolume('v1');
  const third = await start();
  await objects.write(third, 5);
  await third.end('SIGKILL');
  await restoreVolume('v1');
  await using fourth = await start();
  await survivesLossOf('v2', fourth);
});

async function survivesLossOf(volume: string, dev: DevProcess): Promise<void> {
  await expect.poll(() => problemsOf(dev), { timeout: 60_000, interval: 250 }).toEqual([]);
  await loseVolumes(dev, [join(directory, 'volumes', volume)]);
  await objects.verify(dev);
}

async function problemsOf(dev: DevProcess): Promise<readonly string[]> {
  const { problems, underReplicatedBlocks } = await dev.status();
  return underReplicatedBlocks === 0 ? problems : [...problems, `${underReplicatedBlocks} blocks lack a copy`];
}

async function copyVolume(name: string): Promise<void> {
  await cp(join(directory, 'volumes', name), join(directory, 'backup'), { recursive: true });
}

async function restoreVolume(name: string): Promise<void> {
  await rm(join(directory, 'volumes', name), { recursive: true });
  await rename(join(directory, 'backup'), join(directory, 'volumes', name));
}
