/** Many clients collide on a few objects of one server, in buckets with random settings. */

import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Random, seededRandom } from '../../../src/base/random.ts';
import { type Kv, withCommit } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { createBucketWith, randomBucketSettings } from '../../support/bucket-settings.ts';
import { S3Client } from '../../support/client.ts';
import { passesOf } from '../../support/lifecycle.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';
import { RecordedClients, recordedBuckets } from './recorded-clients.ts';

/** Commits take a random time, as they do in a real database, so that other requests overtake them. */
function slowCatalog(random: Random): Kv {
  const kv = new MemoryKv({ random });
  return withCommit(kv, async (commit, options) => {
    for (let iterations = random.integer(8); iterations > 0; iterations--) await nextIteration();
    return await kv.commit(commit, options);
  });
}

export async function expectLinearizable(seed: number): Promise<void> {
  const random = seededRandom(seed);
  await using api = await startTestS3Api({ kv: slowCatalog(random) });
  for (const bucket of recordedBuckets) await createBucketWith(api.storage, bucket, randomBucketSettings(random));
  // Only the bucket whose versioning stays enabled can have object lock.
  const objectLock = { defaultRetention: { mode: 'COMPLIANCE', days: 1 } } as const;
  if (random.integer(2) === 0) await api.storage.store.changeBucket('enabled', { versioning: 'enabled', objectLock });
  const client = new S3Client({ ...testKey, endpoint: `http://127.0.0.1:${api.server.address.port}` });
  const servers = { clients: [client], ready: async () => [0], logs: () => '' };
  const clients = new RecordedClients(servers, random, { clients: 6, maxPauseMs: 0 });
  await clients.start();
  await clients.progress(100, 100_000);
  await passesOf(api.storage.context).round();
  await clients.progress(300, 100_000);
  expect((await clients.end()).violations).toEqual([]);
  const failures = api.records.filter(({ status }) => ![200, 204, 412].includes(status));
  expect(failures.filter(({ code }) => code !== 'NoSuchKey')).toEqual([]);
}
