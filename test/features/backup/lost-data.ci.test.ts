/** A restore makes objects readable whose data the store has lost. */

import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { comparingDuplicates } from '../../../src/store/volume/compare-duplicates.ts';
import type { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { runCommand } from '../../support/run-command.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';
import { Backups, stateOf } from './in-memory.ts';
import { startWithBackups } from './support.ts';

test('a restore beside a bucket heals damage that no reader has met yet, also in old versions', async () => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  await store.changeBucket('runs', { versioning: 'enabled' });
  for (const bytes of [2000, 6000]) await backups.put('model', bytes);
  const [snapshot, before] = [await backups.backUp(), await stateOf(store)];
  const volume = backups.volume as MemoryVolume;
  present(backups.storage.registry.get(volume.id), 'the volume').volume = comparingDuplicates(volume);
  for (const { address } of await volume.list({ limit: 100 })) volume.corrupt(address, (stored) => stored.fill(0, -50));

  await restoreObjects(backups.open(), snapshot, context, { bucket: 'runs', into: 'other' });
  expect(await stateOf(store)).toEqual(expect.arrayContaining(before));
});

test('it also heals a bucket that does not have the default placement', async () => {
  const { site, client, path, url, run, create } = await startWithBackups();
  await site.admin.addVolume({ path: path('second disk') });
  await site.admin.createBucket({ bucket: 'two', copies: 2 });
  const object = { Bucket: 'two', Key: 'weights' };
  const Body = randomBytes(100_000);
  await client.putObject({ ...object, Body });
  await create();
  for (const volume of (await site.admin.status()).volumes)
    for (const copy of (await copiesOn(volume.path)).values()) await flipByte(copy, 0);
  const verify = async () => (await runCommand(['object', 'verify', 's3://two/weights', '--dir', site.directory])).code;
  expect(await verify()).toBe(3);

  expect((await run('restore', url, 's3://two', '--into', 'copy')).code).toBe(0);
  await expect.poll(verify).toBe(0);
});
