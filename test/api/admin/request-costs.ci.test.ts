/** Counts the records that a real server reads for the requests of `status`, scrapes and the console. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { BucketId } from '../../../src/contracts/storage/ids.ts';
import { type Server, startServer } from '../../../src/server/library/index.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { bucketCodec, bucketKey } from '../../../src/store/catalog/records/bucket.ts';
import { JournaledKv } from '../../../src/store/kv/journal/journaled-kv.ts';
import { putRecords, putVersions } from '../../support/many-records.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';

type Request = (admin: Server['admin']) => Promise<unknown>;

const requests: Record<string, Request> = {
  status: (admin) => admin.status(),
  'the buckets of a scrape': (admin) => admin.listBuckets({ withoutCounting: true, limit: 1000 }),
  "the console's list": (admin) => admin.listBuckets({ countAtMost: 100, limit: 100 }),
  'one bucket': (admin) => admin.listBuckets({ countAtMost: 100, prefix: 'data', limit: 1 }),
  'a new bucket': async (admin) => {
    await admin.createBucket({ bucket: 'new' });
    await admin.status();
    await admin.removeBucket({ bucket: 'new' });
  },
};

/** Gives the stopped store this many objects, and as many buckets that have been converted. */
function fill(directory: string, count: number): Promise<void> {
  return withCatalog(directory, async (kv) => {
    const { record } = await findBucket(kv, 'data');
    const names = Array.from({ length: count }, (_, at) => `team-${at}`);
    const puts = names.map((name, at) => {
      const id = at.toString(16).padStart(16, '0') as BucketId;
      return { key: bucketKey(name), value: bucketCodec.encode({ ...record, id, name, formerClasses: [2] }) };
    });
    await putRecords(kv, puts);
    await putVersions(kv, 'data', names);
  });
}

// A server binds these methods when it starts.
const gets = vi.spyOn(JournaledKv.prototype, 'get');
const ranges = vi.spyOn(JournaledKv.prototype, 'range');

/** Returns the number of reads plus their entries. Background jobs can only add to it. */
async function costOf(request: Request, { admin }: Server): Promise<number> {
  gets.mockClear();
  ranges.mockClear();
  await request(admin);
  const pages = ranges.mock.settledResults.flatMap((each) => (each.type === 'fulfilled' ? each.value : []));
  return pages.reduce((sum, { entries }) => sum + 1 + entries.length, gets.mock.calls.length);
}

test('requests read as much with 5,000 buckets and objects as with 200', { timeout: 180_000 }, async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-costs-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  await using empty = await startServer({ directory });
  await empty.admin.createBucket({ bucket: 'data' });
  await empty.stop();

  await fill(directory, 200);
  await using small = await startServer({ directory });
  const limits = [];
  for (const [name, request] of Object.entries(requests)) {
    const cost = Math.min(await costOf(request, small), await costOf(request, small));
    expect(cost, name).toBeGreaterThan(0);
    limits.push({ name, request, max: cost + 100 });
  }
  await small.stop();

  await fill(directory, 5_000);
  await using large = await startServer({ directory });
  for (const { name, request, max } of limits)
    await expect
      .poll(() => costOf(request, large), { timeout: 30_000, interval: 1000, message: name })
      .toBeLessThan(max);
  const page = await large.admin.listBuckets({ prefix: 'team-49', after: 'team-4997', limit: 5 });
  expect(page.map(({ name }) => name)).toEqual(['team-4998', 'team-4999']);
});
