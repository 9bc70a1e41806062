/** A server that was killed and started again gets its volume in a storage engine back before the lease has expired. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';

/** The lease of the owner of a volume at an S3 endpoint. */
const leaseMs = 30_000;

test.runIf(process.platform === 'linux')('a bucket in another S3 service is soon back after a crash', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-crash-'));
  const start = () => startDev(join(folder, 'store'));
  await using other = await startDev(join(folder, 'other'));
  const before = await start();
  try {
    const admin = connectAdmin(join(folder, 'store'));
    using client = new S3Client(before.ready);
    await client.createBucket('models');
    await admin.addVolume({ path: (await volumesIn(other.ready, folder))('v1') });
    await Array.fromAsync(admin.placeBucket({ bucket: 'models', placement: 's3=1', copies: 1, force: true }));
    await client.put('models', 'weights', Buffer.from('before'));
  } finally {
    await before.end('SIGKILL');
  }

  const killedMs = systemClock.monotonicMs();
  await using after = await start();
  using client = new S3Client(after.ready);
  const read = () => client.get('models', 'weights').then((answer) => answer?.body.toString(), String);
  await expect.poll(read, { timeout: 2 * leaseMs, interval: 200 }).toBe('before');
  await client.put('models', 'weights', Buffer.from('after'));
  expect(await read()).toBe('after');
  expect(systemClock.monotonicMs() - killedMs).toBeLessThan(leaseMs);
  await after.end();
  await other.end();
  await rm(folder, { recursive: true });
});
