/** A store with many volumes. */
import { mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';

let directory: string;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'copyset-volumes-'));
});

afterEach(() => rm(directory, { recursive: true, force: true }));

test('a store of 100 volumes starts, serves, and starts again', async () => {
  const dev = await startDev(directory, '--volumes', '100');
  using client = new S3Client(dev.ready);
  await client.createBucket('models');
  await client.put('models', 'weights', Buffer.from('bytes'));
  await dev.end();
  await using again = await startDev(directory);
  using second = new S3Client(again.ready);
  expect((await second.get('models', 'weights'))?.body.toString()).toBe('bytes');
  const { volumes, problems } = await again.status();
  expect(problems).toEqual([]);
  expect(volumes.filter(({ state }) => state === 'active')).toHaveLength(100);
});

test('disks that come up at each other’s mount points are recognized', async () => {
  const dev = await startDev(directory, '--volumes', '3');
  const [first, second] = dev.ready.volumes as [Volume, Volume];
  await dev.end();
  await rename(first.path, `${first.path}-away`);
  await rename(second.path, first.path);
  await rename(`${first.path}-away`, second.path);
  await using again = await startDev(directory);
  const { volumes, problems } = await again.status();
  expect(problems).toEqual([]);
  expect(volumes).toContainEqual(expect.objectContaining({ id: first.id, path: second.path, state: 'active' }));
  expect(volumes).toContainEqual(expect.objectContaining({ id: second.id, path: first.path, state: 'active' }));
});

type Volume = { readonly id: string; readonly path: string };
