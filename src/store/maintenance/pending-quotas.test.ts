import { expect, test } from 'vitest';
import { guard, newVersion, startQuotaSite } from '../../../test/support/quota-site.ts';
import { CopysetError } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import { BucketView } from '../catalog/bucket-view.ts';
import { allCursors, allJobPositions } from '../catalog/positions.ts';
import { quotaUsage, setQuota } from '../catalog/quotas.ts';
import { allVersions, versionCodec } from '../catalog/records/version.ts';
import { Stamps } from '../catalog/stamps.ts';
import { collectRecords } from '../catalog/stored.ts';
import { putVersion, removeVersion } from '../catalog/versions.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { PendingQuotas } from './pending-quotas.ts';

const keys = 150;

/** The count reads pages of one version from `kv`, and a client changes the bucket around each of them. */
async function startBusyBucket({ sharesContent = false } = {}) {
  const { catalog, clock, random, bucket } = await startQuotaSite({ nodes: 1 });
  const stamps = new Stamps(clock);
  const put = async (key: number) => {
    const bytes = 1000 + random.integer(200);
    const contentId = sharesContent && bytes % 2 === 0 ? new Uint8Array(16).fill(bytes) : undefined;
    await putVersion(catalog, {
      bucket: await bucket(),
      version: { ...newVersion(`${key}`, bytes), contentId },
      stamps,
      guard,
    });
  };
  const change = async () => {
    await put(random.integer(keys));
    if (random.integer(4) === 0) await removeVersion(catalog, await bucket(), `${random.integer(keys)}`, { stamps });
  };
  for (let key = 0; key < keys; key++) await put(key);
  const pages = { read: 0, crashAt: 0 };
  const range: Kv['range'] = async (query) => {
    if (query.from[0] !== allVersions.from[0]) return catalog.range(query);
    if (++pages.read === pages.crashAt) throw new CopysetError('closed', 'the node has died');
    await change();
    const page = await catalog.range({ ...query, limit: 1 });
    await change();
    return page;
  };
  const kv = { ...withCommit(catalog, (commit) => catalog.commit(commit)), range };
  const expectExact = async () => {
    for (let count = 0; count < 50; count++) await change();
    const versions = await collectRecords(catalog, versionCodec, allVersions);
    const shared = new Map(versions.flatMap(({ contentId, bytes }) => (contentId ? [[contentId[0], bytes]] : [])));
    const own = versions.map(({ key, contentId, bytes }) => Math.max(contentId ? 0 : bytes, 1024 + 2 * key.length));
    const bytes = [...shared.values(), ...own].reduce((sum, each) => sum + each);
    expect(await quotaUsage(catalog, (await bucket()).record)).toEqual({ bytes, objects: versions.length });
    for (const left of [allJobPositions, allCursors])
      expect((await kv.range({ ...left, limit: 1 })).entries).toEqual([]);
  };
  const limit = (bytes?: number) => setQuota(kv, 'models', bytes, { clock });
  const crash = async () => {
    pages.crashAt = 100;
    await expect(limit(1e9)).rejects.toMatchObject({ code: 'closed' });
    for (let count = 0; count < 20; count++) await change();
  };
  const takeOver = async () => {
    const coordinator = new PendingQuotas({ kv, clock, stamps, buckets: new BucketView(kv, clock) }, new Jobs(clock));
    for (let round = 0; round < 2; round++) await coordinator.round({});
  };
  return { kv, pages, change, limit, crash, takeOver, expectExact };
}

test.each([false, true])(
  'a first quota refuses no write while it counts (shared content: %s)',
  async (sharesContent) => {
    const bucket = await startBusyBucket({ sharesContent });
    await bucket.limit(1e9);
    await bucket.expectExact();
  },
);

test('the coordinator continues a count whose process has died', async () => {
  const bucket = await startBusyBucket();
  await bucket.crash();
  await bucket.takeOver();
  await bucket.expectExact();
  expect(bucket.pages.read).toBeLessThan(keys + 40);
});

test.each(['shared content', 'a trimmed log'])('an interrupted count ends exact despite %s', async (trouble) => {
  const bucket = await startBusyBucket({ sharesContent: trouble === 'shared content' });
  await bucket.crash();
  if (trouble === 'a trimmed log') await bucket.kv.trim((await bucket.kv.status()).revision);
  await bucket.takeOver();
  await bucket.expectExact();
});

test('a pending quota that was removed does not return, and the next one counts anew', async () => {
  const bucket = await startBusyBucket();
  await bucket.crash();
  await bucket.limit(undefined);
  await bucket.takeOver();
  expect(bucket.pages.read).toBe(bucket.pages.crashAt);
  for (let count = 0; count < 20; count++) await bucket.change();
  await bucket.limit(1e9);
  await bucket.expectExact();
});
