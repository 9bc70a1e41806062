/** With exactly k+m disks, a lost one leaves a hole in every copyset until an operator replaces it. */
import { randomBytes } from 'node:crypto';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { withFolder } from './with-folder.ts';

test('volume replace ends only when the new disk has its fragments', () =>
  withFolder(async (folder) => {
    await using dev = await startDev(folder, '--volumes', '6', '--lost-after', '1s');
    await runHere('bucket', 'create', 'coded', '--erasure', '4+2', '--dir', folder);
    using client = new S3Client(dev.ready);
    await client.put('coded', 'object', randomBytes(300_000));
    await rm(join(folder, 'volumes', 'v6'), { recursive: true });
    const problems = async () => (await dev.status()).problems.join();
    await expect.poll(problems, { timeout: 60_000, interval: 500 }).toContain('The code 4+2 needs 6 disks, but has 5.');
    expect(await runHere('follow', 'repair', '--dir', folder)).toMatchObject({ code: 0 });

    expect(await runHere('volume', 'replace', 'v6', '--dir', folder)).toMatchObject({ code: 0 });
    expect((await dev.status()).classes).toMatchObject([{ survives: { volumes: 2 } }]);
  }));

test('disks that were retired while unplugged can be added with their fragments', () =>
  withFolder(async (folder) => {
    await using dev = await startDev(folder, '--volumes', '6', '--lost-after', '10min');
    const admin = connectAdmin(folder);
    await admin.createBucket({ bucket: 'coded', erasure: '4+2' });
    using client = new S3Client(dev.ready);
    await client.put('coded', 'object', randomBytes(400_000));
    const unplugged = dev.ready.volumes.slice(3);
    for (const { path } of unplugged) await rename(path, `${path}.away`);
    const summary = async () => (await dev.status()).summary;
    await expect.poll(summary, { timeout: 60_000, interval: 500 }).toContain('unless 3 volumes come back');
    await Promise.all(unplugged.map(({ id }) => Array.fromAsync(admin.retireVolume({ volume: id }))));

    for (const { path } of unplugged) {
      await rename(`${path}.away`, path);
      await admin.addVolume({ path });
    }
    await expect.poll(summary, { timeout: 60_000, interval: 500 }).toContain('every block has');
    await client.get('coded', 'object');
  }));
