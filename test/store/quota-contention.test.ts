/** Writers on many nodes fill one bucket. They do nothing but commit, which is the worst case for conflicts. */
import { expect, test } from 'vitest';
import { quotaCheck, quotaUsage } from '../../src/store/catalog/quotas.ts';
import { quotaShareCodec, quotaSharesOf } from '../../src/store/catalog/records/quota-share.ts';
import type { Stamps } from '../../src/store/catalog/stamps.ts';
import { collectRecords } from '../../src/store/catalog/stored.ts';
import { putVersion, removeVersion } from '../../src/store/catalog/versions.ts';
import { bucketId, fits, guard, newVersion, type QuotaSite, startQuotaSite } from '../support/quota-site.ts';

const sharesIn = (site: QuotaSite) => collectRecords(site.catalog, quotaShareCodec, quotaSharesOf(bucketId));

/** Each writer adds objects of 5,000 to 15,000 bytes until it is refused. */
async function fill(site: QuotaSite, writers: readonly Stamps[], quotaBytes: number) {
  await site.run(site.limit(quotaBytes));
  Object.assign(site.counts, { commits: 0, failed: 0, entries: 0 });
  const written = { bytes: 0, objects: 0 };
  const write = async (node: Stamps, writer: number) => {
    for (let count = 0; ; count++) {
      const bytes = 10 * (500 + site.random.integer(1001));
      if (!(await site.put(node, `${writer}/${count}`, bytes))) return bytes;
      written.bytes += bytes;
      written.objects += 1;
    }
  };
  const refused = await site.run(Promise.all(writers.map(write)));
  expect(await quotaUsage(site.catalog, (await site.bucket()).record)).toEqual(written);
  expect(written.bytes).toBeLessThanOrEqual(quotaBytes);
  expect(written.bytes + Math.min(...refused)).toBeGreaterThan(quotaBytes);
  return { repeatedShare: (site.counts.commits - written.objects) / site.counts.commits };
}

test('writers on 100 nodes fill a quota, and repeat fewer than a tenth of their commits', async () => {
  const site = await startQuotaSite({ nodes: 100 });
  expect((await fill(site, site.stamps, 100_000_000)).repeatedShare).toBeLessThan(0.1);
});

test('eight writers on one node use the pages of all idle nodes, and rarely conflict', async () => {
  const site = await startQuotaSite({ nodes: 16 });
  expect((await fill(site, Array(8).fill(site.stamps[5]), 20_000_000)).repeatedShare).toBeLessThan(0.15);
});

test('the space that one node frees, as lifecycle rules do, serves the writers on all nodes', async () => {
  const site = await startQuotaSite({ nodes: 50 });
  await site.run(site.limit(8_000_000));
  const keysOf = (writer: number, count: number) => Array.from({ length: count }, (_, at) => `${writer}/${at}`);
  const write = (count: number) =>
    site.stamps.map(async (node, writer) => {
      for (const key of keysOf(writer, count)) expect(await site.put(node, key, 10_000)).toBe(true);
    });
  const expire = async (stamps: Stamps) => {
    for (const key of site.stamps.flatMap((_, writer) => keysOf(writer, 16)))
      await removeVersion(site.kv, await site.bucket(), key, { stamps });
  };
  await site.run(Promise.all(write(16)));
  await site.run(expire(site.stamps[0] as Stamps));
  Object.assign(site.counts, { commits: 0, failed: 0, entries: 0 });
  await site.run(Promise.all(write(8)));
  expect(site.counts.failed / site.counts.commits).toBeLessThan(0.1);
});

test('a write and the check before it read two pages each, however many nodes there are', async () => {
  const site = await startQuotaSite({ nodes: 256 });
  await site.run(site.limit(2_560_000));
  const stamps = site.stamps[255] as Stamps;
  site.counts.entries = 0;
  await site.run(quotaCheck(site.kv, (await site.bucket()).record, { bytes: 9000, replacedBytes: 0, stamps }, {}));
  expect([await site.run(site.put(stamps, 'a', 9000)), site.counts.entries]).toEqual([true, 64]);
});

test('one object can take the space of all pages, and removing the quota deletes them', async () => {
  const site = await startQuotaSite({ nodes: 20 });
  await site.run(site.limit(10_000));
  await site.run(site.limit(undefined));
  expect(await sharesIn(site)).toEqual([]);

  const other = await startQuotaSite({ nodes: 20 });
  await other.run(other.limit(10_000));
  const stamps = other.stamps[3] as Stamps;
  const { record } = await other.bucket();
  const check = (bytes: number) => fits(quotaCheck(other.catalog, record, { bytes, replacedBytes: 0, stamps }, {}));
  const put = (bytes: number) => other.run(other.put(stamps, 'a', bytes));
  expect([await check(10_001), await check(10_000)]).toEqual([false, true]);
  expect([await put(10_001), await put(10_000)]).toEqual([false, true]);
});

test('a small site keeps all space in one page of 16 shares', async () => {
  const site = await startQuotaSite({ nodes: 3 });
  await site.run(site.limit(34_000));
  await site.run(site.put(site.stamps[2] as Stamps, 'a', 2000));
  const shares = await sharesIn(site);
  expect([shares.length, shares.reduce((sum, { freeBytes }) => sum + freeBytes, 0)]).toEqual([16, 32_000]);
});

test('a write succeeds if the quota is removed while its body arrives', async () => {
  const site = await startQuotaSite({ nodes: 3 });
  await site.run(site.limit(10));
  const request = { bucket: await site.bucket(), version: newVersion('a', 5), stamps: site.stamps[0] as Stamps, guard };
  await site.run(site.limit(undefined));
  expect(await site.run(putVersion(site.kv, request))).toMatchObject({ kind: 'committed' });
});
