/**
 * Node's private interfaces carry the bytes of clients and of storage engines; see src/base/node-internals. This story
 * uses both in one process. A second Copyset is the S3 service, so it runs on every machine.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { testCertificate, tlsArguments } from '../../support/test-certificate.ts';
import { withFolder } from '../disks/with-folder.ts';

test.each([false, true])('data threads serve objects whose only copy is in an S3 service (TLS: %s)', (hasTls) =>
  withFolder(async (folder) => {
    await using service = await startDev(join(folder, 'service'), '--threads', '1');
    using direct = new S3Client(service.ready);
    await direct.createBucket('blocks');
    const { accessKeyId, secretAccessKey, endpoint } = service.ready;
    const [store, credentials] = [join(folder, 'store'), join(folder, 'credentials')];
    await writeFile(credentials, `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);

    await using dev = await startDev(store, '--threads', '2', ...(hasTls ? await tlsArguments(folder) : []));
    const admin = connectAdmin(store);
    const path = `s3://blocks/store?endpoint=${endpoint}&credentials=${credentials}`;
    await admin.addVolume({ path, allowUnbalanced: true });
    await admin.createBucket({ bucket: 'models' });
    await Array.fromAsync(admin.placeBucket({ bucket: 'models', placement: 's3=1', copies: 1, force: true }));

    using client = new S3Client({ ...dev.ready, ca: hasTls ? testCertificate.cert : undefined });
    const random = seededRandom(1);
    const storeAndRead = async (bytes: number) => {
      const content = random.bytes(bytes);
      await client.put('models', `key-${bytes}`, content);
      expect((await client.get('models', `key-${bytes}`))?.body.equals(content)).toBe(true);
    };
    await Promise.all([20_000, MiB, 12 * MiB + 1].map(storeAndRead));
    const storedBytes = (await direct.list('blocks')).reduce((sum, { bytes }) => sum + bytes, 0);
    expect(storedBytes).toBeGreaterThan(13 * MiB);
    expect((await dev.status()).front.threads).toEqual({ serving: 2, wanted: 2 });
  }),
);
