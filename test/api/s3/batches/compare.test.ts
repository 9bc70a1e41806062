import { expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.ts';
import { setQuota } from '../../../../src/store/catalog/quotas.ts';
import { batch, brief } from '../../../support/batches.ts';
import { S3Client } from '../../../support/client.ts';
import { startTestS3Api, testKey } from '../../../support/s3-api.ts';
import { seedsToRun } from '../../../support/seeds.ts';
import { sized } from '../../../support/size.ts';
import { Comparison, policies, twins } from './compare.ts';

const encryption =
  '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>' +
  '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';

test.each(seedsToRun(1, sized({ sample: 4, full: 200 })))(
  'batches equal single requests (COPYSET_SEED=%i)',
  async (seed) => {
    await using s3 = await startTestS3Api();
    using stack = new DisposableStack();
    const endpoint = `http://127.0.0.1:${s3.server.address.port}`;
    const root = stack.use(new S3Client({ endpoint, ...testKey }));
    const keys = await Promise.all(policies.map((statements, at) => s3.createKey(`key-${at}`, statements)));
    const clients = [root, ...keys.map((key) => stack.use(new S3Client({ endpoint, ...key })))];
    const [hasVersions, isEncrypted, hasQuota] = [seed % 2 === 1, seed % 3 === 0, seed % 4 < 2];
    for (const bucket of twins) {
      await root.createBucket(bucket);
      if (hasVersions) await root.enableVersioning(bucket);
      if (isEncrypted) expect((await s3.put(`/${bucket}?encryption`, encryption)).status).toBe(200);
    }
    const comparison = new Comparison(seed);
    for (let step = 0; step < 40; step++) await comparison.step(clients);
    if (hasQuota) {
      for (const bucket of twins) await setQuota(s3.storage.context.kv, bucket, 300_000, { clock: systemClock });
      // Entries that run at once could use the rest of a quota in another order.
      for (let step = 0; step < 30; step++) await comparison.step(clients, { maxWrites: 1 });
      expect(comparison.seen).toContain('put QuotaExceeded');
    }
    await comparison.compareVersions(root);
    expect([...comparison.seen]).toEqual(expect.arrayContaining(['put 200', 'get 200', 'get AccessDenied']));
  },
);

test('the entries of one batch fill a quota, and do not exceed it', async () => {
  await using s3 = await startTestS3Api();
  await setQuota(s3.storage.context.kv, 'bucket', 1_000_000, { clock: systemClock });
  const files = Array.from({ length: 300 }, (_, at) => ({ key: `${at}`, content: `${at}`.padEnd(10_000) }));
  const results = brief(await s3.ask(batch('put', files)));
  expect(new Set(results)).toEqual(new Set([200, 'QuotaExceeded']));
  const stored = files.filter((_, at) => results[at] === 200).map(({ key }) => key);
  expect(await s3.keys()).toEqual(stored.toSorted());
  expect(stored.length).toBeGreaterThan(85);
  expect(stored.length).toBeLessThanOrEqual(100);
});
