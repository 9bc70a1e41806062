/** Every S3 service that docs/operating/storage-engines.md calls tested, except Ceph, which has its own tests. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { volumeConformance } from '../../../src/store/volume/volume.conformance.ts';
import { garage, minio, seaweedfs, serviceKey } from '../../../tools/engines/s3-services.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { Load } from '../../support/load/load.ts';
import { sized } from '../../support/size.ts';
import { withFolder } from '../disks/with-folder.ts';
import { describeS3Service } from './s3-service.ts';

const waiting = { timeout: 180_000, interval: 500 };
const writesPerPhase = sized({ sample: 25, full: 100 });
const services = [
  { service: minio, conditionalPut: true },
  { service: garage, conditionalPut: false },
  { service: seaweedfs, conditionalPut: true },
];

for (const { service, conditionalPut } of services) {
  await describeS3Service(service, ({ server, openNew }) => {
    test(`${conditionalPut ? 'has' : 'has no'} conditional writes`, async () => {
      const volume = await openNew();
      expect(volume.target).toMatchObject({ conditionalPut });
      await volume.close();
    });

    volumeConformance(`the S3 volume over ${service.name}`, async () => {
      const volume = await openNew();
      const { timeStepMs } = volume.target;
      return { volume, timeStepMs, setCapacity: (bytes) => volume.setCapacity(bytes), dispose: () => volume.close() };
    });

    test('holds the only copy of a bucket while the service is killed and the store restarts', () =>
      withFolder(async (folder) => {
        const [store, credentials] = [join(folder, 'store'), join(folder, 'credentials')];
        const { accessKeyId, secretAccessKey } = serviceKey;
        await writeFile(
          credentials,
          `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`,
        );
        await using first = await startDev(store, '--lost-after', '1h');
        const admin = connectAdmin(store);
        const path = `s3://copyset/store?endpoint=${server().endpoint}&credentials=${credentials}`;
        await admin.addVolume({ path, allowUnbalanced: true });
        await admin.createBucket({ bucket: 'models' });
        await Array.fromAsync(admin.placeBucket({ bucket: 'models', placement: 's3=1', copies: 1, force: true }));

        using client = new S3Client(first.ready);
        const load = new Load({ seed: 1, writers: 4, keysPerWriter: 20, multipartPerMille: 10 }, 'models');
        const stop = new AbortController();
        const writing = load.run(client, stop.signal);
        const expectMore = (before = load.report.acknowledged) =>
          expect.poll(() => load.report.acknowledged, waiting).toBeGreaterThan(before + writesPerPhase);
        await expectMore();
        await server().restart();
        await expectMore();
        stop.abort();
        await writing;
        await first.end();

        await using second = await startDev(store, '--lost-after', '1h');
        await expect.poll(() => second.status(), waiting).toMatchObject({ problems: [] });
        using reader = new S3Client(second.ready);
        expect(await load.verify(reader)).toEqual([]);
      }));
  });
}
