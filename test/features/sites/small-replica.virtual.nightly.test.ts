/** A replica has much less space than the open uploads of its home. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { seededBytes } from '../../support/weights.ts';
import { mountDisk } from '../../virtual/files/disk.ts';

const Bucket = 'runs';

/** Resolves when the replica has had the time to fetch all parts of an upload that is larger than its disk. */
async function startWithOpenUpload(folder: string) {
  await using starting = new AsyncDisposableStack();
  const disk = mountDisk(folder, 224);
  const home = starting.use(await TestSite.start('home', { volumes: 1, differences: 'off' }));
  const replica = starting.use(await TestSite.start('replica', { volumes: `${folder}/volume`, replicas: 1 }));
  await home.admit(replica);
  await home.admin.createBucket({ bucket: Bucket });
  await home.admin.replicateBucket({ bucket: Bucket, sites: ['home', 'replica'] });
  const client = home.client();
  const path = { Bucket, Key: 'unfinished' };
  const upload = { ...path, UploadId: (await client.createMultipartUpload(path)).UploadId };
  for (let PartNumber = 1; PartNumber <= 14; PartNumber++)
    await client.uploadPart({ ...upload, PartNumber, Body: seededBytes(PartNumber, 16 * MiB) });
  await sleep(30_000);
  expect(disk.usedBytes, 'some parts came early').toBeGreaterThan(32 * MiB);
  const expectReplication = async (bytes: number, timeout: string) => {
    await client.putObject({ Bucket, Key: 'version', Body: seededBytes(99, bytes) });
    const waited = await runCommand(['wait', `s3://${Bucket}/version`, '--timeout', timeout, '--dir', home.directory]);
    expect(waited.code, waited.err).toBe(0);
  };
  const running = starting.move();
  return { client, upload, replica, expectReplication, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

test('the link goes on without a pause after an upload was aborted that did not fit', async () => {
  await using sites = await startWithOpenUpload('/mnt/aborted');
  await sites.client.abortMultipartUpload(sites.upload);
  await sites.expectReplication(32 * MiB, '3s');
  expect((await sites.replica.admin.status()).issues).toEqual([]);
});

test('a version gets the space that an open upload has taken', async () => {
  await using sites = await startWithOpenUpload('/mnt/open');
  await sites.expectReplication(128 * MiB, '2min');
});
