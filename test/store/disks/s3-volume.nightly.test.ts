import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runHere } from '../../support/run-command.ts';
import { withFolder } from './with-folder.ts';

/** On another disk than the data directory, so that the check for missing mounts applies. */
const otherDisk = '/dev/shm';

test('a volume at an S3 endpoint can be added, stores replicas, and is used again after a restart', () =>
  withFolder(async (folder) => {
    const disks = await mkdtemp(join(otherDisk, 'copyset-disks-'));
    try {
      await using endpoint = await startDev(join(folder, 'endpoint'));
      using bucket = new S3Client(endpoint.ready);
      const path = (await volumesIn(endpoint.ready, folder))('v3');

      const withoutDisk = await copyset('dev', '--dir', join(folder, 'no-disk'), '--volumes', path);
      expect(withoutDisk).toMatchObject({
        code: 2,
        err: expect.stringContaining('the catalog needs a disk') as unknown,
      });
      expect(await bucket.list('volumes')).toEqual([]);

      const store = join(folder, 'store');
      const first = await startDev(store, '--volumes', `${join(disks, 'v1')},${join(disks, 'v2')}`);
      expect(await runHere('volume', 'add', path, '--dir', store, '--allow-unbalanced')).toMatchObject({ code: 0 });
      using client = new S3Client(first.ready);
      await client.createBucket('models');
      for (let at = 0; at < 20; at++) await client.put('models', `${at}`, Buffer.alloc(50_000, `${at}`));
      expect(await first.end()).toBe(0);

      await using second = await startDev(store);
      const { volumes, problems } = await second.status();
      expect(problems).toEqual([]);
      expect(volumes.find((volume) => volume.path === path)?.blocks).toBeGreaterThan(0);
      await second.end();
      expect(second.err).toBe('');
    } finally {
      await rm(disks, { recursive: true, force: true });
    }
  }));
