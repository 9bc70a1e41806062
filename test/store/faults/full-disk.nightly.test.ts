/**
 * When a disk is full, writes get a clear error while reads and deletes still work. When there is space again, writes
 * work without intervention. Tested for the disks of one volume, all volumes, the catalog, and the journals.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { remedyByHand } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
import { mountHugeDisk, SmallDisk, whyNoMounts } from '../../support/mounts.ts';
import { bucket, KnownObjects } from './known-objects.ts';

const mebibytes = 64;

describe.skipIf(whyNoMounts !== undefined)(`full disks (${whyNoMounts ?? 'with small file systems'})`, () => {
  let folder: string;
  let resources: AsyncDisposableStack;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-full-'));
    resources = new AsyncDisposableStack();
    resources.defer(() => rm(folder, { recursive: true, force: true }));
  });

  afterEach(() => resources.disposeAsync());

  const smallDisk = (path: string): SmallDisk => {
    const image = join(folder, 'images', path.replaceAll('/', '-'));
    return resources.use(new SmallDisk(join(folder, 'store', path), { image, mebibytes }));
  };
  const smallVolumes = () => ['v1', 'v2', 'v3', 'v4'].map((name) => smallDisk(join('volumes', name)));

  const start = async () => resources.use(await KnownObjects.begin(await startDev(join(folder, 'store'))));

  test('one volume: no request fails, and its copies are written when it has space', async () => {
    const [, disk] = smallVolumes() as [SmallDisk, SmallDisk];
    const objects = await start();
    await objects.put(4, 1_000_000);
    disk.fill();
    await objects.put(2, 1_000_000);
    disk.fill(); // the journal has released its reserve
    await objects.put(8, 1_000_000);
    await objects.delete(2);
    await objects.verify();
    const status = await objects.dev.status();
    expect(status.volumes.map(({ state }) => state)).toEqual(['active', 'full', 'active', 'active']);
    expect(status.underReplicatedBlocks).toBeGreaterThan(0);
    await remedyByHand('volume.full', join(folder, 'store'), () => disk.empty());
    await objects.waitForRepairs();
    await objects.verify();
  });

  test('a volume that can never get full has a typical weight, and the store starts again', async () => {
    const store = join(folder, 'store');
    resources.use(mountHugeDisk(join(store, 'volumes', 'v1')));
    const first = resources.use(await startDev(store));
    await connectAdmin(store).reweightVolumes({});
    await first.end();
    const { volumes } = await resources.use(await startDev(store)).status();
    expect(volumes.map(({ weight }) => weight)).toEqual([1, 1, 1, 1]);
  });

  test('all volumes', async () => {
    const disks = smallVolumes();
    const objects = await start();
    await objects.put(4, 1_000_000);
    for (const disk of disks) disk.fill(12 * 2 ** 20);
    await objects.putUntilRefused(1_000_000);
    await objects.verify();
    await objects.delete(4);
    for (const disk of disks) disk.empty();
    await objects.putWithin(10_000, 1_000_000);
    await objects.waitForRepairs();
    await objects.verify();
  });

  test('all volumes: deleted data makes space within two minutes', async () => {
    smallVolumes();
    const objects = await start();
    await objects.putUntilRefused(4_000_000);
    await objects.delete(objects.keys.length);
    await objects.putWithin(120_000, 10_000_000);
    await objects.verify();
  }, 600_000);

  test('all volumes: deleted data makes space as soon as a slow upload has ended', async () => {
    smallVolumes();
    const objects = await start();
    await objects.putUntilRefused(4_000_000);
    const lastByte = Promise.withResolvers<void>();
    const body = Buffer.alloc(100_000, 'slow');
    const upload = { method: 'PUT', target: `/${bucket}/slow`, body, lastByteAfter: lastByte.promise };
    const uploading = objects.client.ask(upload);
    await objects.delete(objects.keys.length);
    const { message } = await remedyByHand('data.not_collected', join(folder, 'store'), lastByte.resolve, 120_000);
    expect(message).toContain('waits for');
    expect((await uploading).status).toBe(200);
    await objects.putWithin(120_000, 10_000_000);
    await objects.verify();
    expect((await objects.client.get(bucket, 'slow'))?.body.equals(body)).toBe(true);
  }, 600_000);

  test('the disk of the catalog', async () => {
    const disk = smallDisk('catalog');
    const objects = await start();
    await objects.put(200, 100);
    disk.fill();
    await objects.putUntilRefused(100);
    expect((await objects.dev.status()).problems.join()).toContain('full; only deletes are accepted');
    await expect(objects.client.put(bucket, 'refused', Buffer.alloc(100))).rejects.toThrow('metadata is full');
    await objects.verify();
    await objects.delete(150);
    await objects.verify();
    disk.empty();
    await objects.putWithin(10_000, 100);
    await objects.verify();
  });

  test('the disk of the catalog, with a restart', async () => {
    const disk = smallDisk('catalog');
    const before = await start();
    await before.put(50, 100);
    disk.fill();
    await before.putUntilRefused(100);
    await before.dev.end('SIGKILL');
    const objects = resources.use(before.on(await startDev(join(folder, 'store'))));
    await objects.verify();
    await objects.delete(20);
    await objects.expectRefused(100);
    await remedyByHand('catalog.disk_full', join(folder, 'store'), () => disk.empty());
    await objects.putWithin(10_000, 100);
    await objects.verify();
  });

  test('another program also takes the space that was reserved for deletes', async () => {
    const disks = smallVolumes();
    const objects = await start();
    await objects.put(10, 1000);
    const others = Array.from({ length: 30 }, (_, at) => `other-${at}`);
    for (const key of others) await objects.client.put(bucket, key, Buffer.alloc(10));
    const deleteOnFullDisks = async (key: string) => {
      for (const disk of disks) disk.fill();
      return (await objects.client.ask({ method: 'DELETE', target: `/${bucket}/${key}` })).status;
    };
    let status = 204;
    for (const key of others) if (status === 204) status = await deleteOnFullDisks(key);
    expect(status).toBe(503);
    expect((await objects.dev.status()).problems.join()).toContain('first remove other files');
    await objects.verify();
    for (const disk of disks) disk.empty();
    await objects.delete(5);
    await objects.putWithin(20_000, 1000);
    await objects.verify();
  });

  /** Objects without content have no blocks, so only the journal can reject them. */
  test('the disks of all journals', async () => {
    const [first, second, third] = smallVolumes() as [SmallDisk, SmallDisk, SmallDisk];
    const objects = await start();
    await objects.put(100, 0);
    first.fill();
    await objects.put(100, 0);
    second.fill();
    await objects.putUntilRefused(0);
    third.fill();
    await objects.expectRefused(0);
    await objects.verify();
    await objects.delete(100);
    await objects.verify();
    for (const disk of [first, second, third]) disk.empty();
    await objects.putWithin(20_000, 0);
    await objects.verify();
    await objects.waitForRepairs();
    const journalStates = async () => (await objects.dev.status()).catalog.journals.map(({ state }) => state);
    await expect.poll(journalStates, { timeout: 60_000, interval: 250 }).toEqual(['ok', 'ok', 'ok']);
  });
});
