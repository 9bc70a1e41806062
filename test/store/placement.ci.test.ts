/** A bucket moves from disks to an S3 service, here another Copyset, while a client reads and writes it. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { seededRandom } from '../../src/base/random.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client } from '../support/client.ts';
import { startDev } from '../support/dev-process.ts';
import { volumesIn } from '../support/remote-volumes.ts';

const objects = Array.from({ length: 20 }, (_, number) => seededRandom(number).bytes(number * 20_000));

test('a bucket moves between kinds of storage while it is in use', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-placement-'));
  const [other, dev] = await Promise.all([startDev(join(folder, 'other')), startDev(join(folder, 'store'))]);
  await using _ = other;
  await using _dev = dev;
  const admin = connectAdmin(join(folder, 'store'));
  const place = (placement: string, copies?: number) =>
    Array.fromAsync(admin.placeBucket({ bucket: 'models', placement, ...(copies && { copies, force: true }) }));
  const locations = (key: string) => Array.fromAsync(admin.objectLocations({ bucket: 'models', key }));
  using client = new S3Client(dev.ready);
  await client.createBucket('models');
  for (const [number, bytes] of objects.entries()) await client.put('models', `${number}`, bytes);

  await expect(place('s3=1')).rejects.toMatchObject({
    code: 'precondition_failed',
    message: expect.stringContaining('volumes: 4 disk') as unknown,
  });
  const path = `${(await volumesIn(other.ready, folder))('v1')}&copies=3`;
  expect(await admin.addVolume({ path })).toMatchObject({ kind: 's3', engineCopies: 3 });

  let isMoving = true;
  const users = (async () => {
    for (let number = 0; isMoving; number = (number + 1) % objects.length) {
      const bytes = objects[number] as Uint8Array;
      expect((await client.get('models', `${number}`))?.body.equals(bytes), `object ${number}`).toBe(true);
      await client.put('models', `${number}`, bytes);
      await sleep(20);
    }
  })();
  const progress = await place('s3=1');
  isMoving = false;
  await users;
  expect(progress.at(-1)).toMatchObject({ kind: 'move', bucket: 'models', state: 'done' });

  for (const { placement, copies } of await locations('19')) {
    expect(placement).toMatchObject({ rule: 's3=1', copies: 3 });
    expect(copies.map(({ kind, state }) => `${kind} ${state}`).sort()).toEqual([
      'disk present',
      'disk present',
      's3 present',
    ]);
    expect(copies.find(({ kind }) => kind === 's3')?.reason).toBe('rule s3=1');
  }

  await place('s3=1', 1);
  expect((await locations('19')).flatMap(({ copies }) => copies.map(({ kind }) => kind))).toEqual(['s3']);
  for (const [number, bytes] of objects.entries())
    expect((await client.get('models', `${number}`))?.body.equals(bytes)).toBe(true);
  await dev.end();
  await rm(folder, { recursive: true });
});
