/** A file that revisions share counts once against the quota of their bucket. */
import { randomBytes } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { headersWithHash } from '../../../src/features/hub/incoming.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { quotaUsage, setQuota } from '../../../src/store/catalog/quotas.ts';
import { contentCountsOf } from '../../../src/store/catalog/records/content-count.ts';
import { versionCodec, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { patiently } from './mirror-setup.ts';
import { model } from './read-requests.ts';
import { lines, pointerOf, startWithModel, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 90_000 });

const unit = 1_000_000;
const weights = randomBytes(unit / 2).toString('hex');

async function startWithWeights(units?: number) {
  const hub = await startWithModel();
  const { kv } = hub.api.storage;
  const bucket = async () => (await findBucket(kv, 'bucket')).record;
  const limit = (count?: number) => setQuota(kv, 'bucket', count && count * unit, { clock: systemClock });
  await limit(units);
  await hub.upload(weights);
  const first = (await hub.commit([lines.large('weights', weights)])).body.commitOid;
  return Object.assign(hub, {
    kv,
    bucket,
    limit,
    original: { bucket: 'bucket', key: `${revisionPrefix(model, first)}weights` },
    /** The documents and the records are too small to change this number. */
    units: async () => Math.floor(((await quotaUsage(kv, await bucket()))?.bytes ?? -1) / unit),
    counts: async () => (await kv.range({ ...contentCountsOf((await bucket()).id), limit: 1000 })).entries.length,
  });
}

async function editReadme(hub: Uploader, times: number): Promise<void> {
  for (let at = 0; at < times; at++) {
    const { status, body } = await hub.commit([lines.file('README.md', randomBytes(8).toString('hex'))]);
    expect(status, body.error).toBe(200);
  }
}

test('edits and a move fit beside one copy of the weights, whose last revision gives the space back', async () => {
  await using hub = await startWithWeights(1.5);
  await editReadme(hub, 3);
  expect((await hub.send('POST', 'preupload/main', { files: [{ path: 'copy', size: unit }] })).status).toBe(200);
  expect((await hub.send('PUT', 'settings', { private: true })).status).toBe(200);
  await hub.send('POST', 'prune', { keep: 1 });
  expect(await hub.units()).toBe(1);
  await expect(hub.upload(weights.toUpperCase())).rejects.toThrow('quota');
  await hub.remove();
  expect([await quotaUsage(hub.kv, await hub.bucket()), await hub.counts()]).toEqual([{ bytes: 0, objects: 0 }, 0]);
});

test('a move that fills the quota removes its copies', async () => {
  await using hub = await startWithWeights(10);
  await editReadme(hub, 150);
  const used = async () => (await quotaUsage(hub.kv, await hub.bucket()))?.bytes ?? 0;
  const before = await used();
  await setQuota(hub.kv, 'bucket', before + 200_000, { clock: systemClock });
  expect((await hub.send('PUT', 'settings', { private: true })).status).toBe(403);
  expect(await used()).toBe(before);
});

test('pruning works although its delete markers exceed the quota', async () => {
  await using hub = await startWithWeights(10);
  await hub.store.changeBucket('bucket', { versioning: 'enabled' });
  await hub.commit(Array.from({ length: 60 }, (_, at) => lines.file(`${at}`, `${at}`)));
  await editReadme(hub, 1);
  const { bytes = 0 } = (await quotaUsage(hub.kv, await hub.bucket())) ?? {};
  await setQuota(hub.kv, 'bucket', bytes + 10_000, { clock: systemClock });
  for (const _ of [1, 2]) expect((await hub.send('POST', 'prune', { keep: 1 })).status).toBe(200);
});

test('a new quota counts what is shared already, also after an earlier quota', async () => {
  await using hub = await startWithWeights();
  await hub.commit(Array.from({ length: 60 }, (_, at) => lines.file(`${at}`, `${at}`)));
  for (const _ of [1, 2]) {
    await editReadme(hub, 1);
    await hub.limit(10);
    expect(await hub.units()).toBe(1);
    await hub.limit();
    expect(await hub.counts()).toBe(0);
  }
  await hub.limit(10);
  await hub.remove();
  expect(await quotaUsage(hub.kv, await hub.bucket())).toEqual({ bytes: 0, objects: 0 });
});

test('only files that share their blocks count once, and only in repositories', async () => {
  await using hub = await startWithWeights(10);
  const { store, original } = hub;
  const encryption = { kind: 'sse-s3' } as const;
  const beside = (name: string) => ({ bucket: 'bucket', key: `${original.key}-${name}` });
  await store.copy(original, { bucket: 'bucket', key: 'elsewhere' });
  expect(await hub.units()).toBe(2);
  for (const name of ['a', 'b']) await store.copy(original, beside(name), { encryption });
  const object = { body: bodyOf(Buffer.from(weights)), headers: headersWithHash(pointerOf(weights).oid), encryption };
  await store.put('bucket', beside('c').key, object);
  expect(await hub.units()).toBe(5);
  await store.copy(beside('c'), beside('d'), { encryption });
  await store.delete('bucket', beside('c').key);
  expect(await hub.units()).toBe(5);
});

test('the files of an earlier version count in full, but their new copies only once', async () => {
  await using hub = await startWithWeights();
  await editReadme(hub, 1);
  for await (const { key, record } of scanRecords(hub.kv, versionCodec, versionsIn((await hub.bucket()).id)))
    await hub.kv.commit({ put: [{ key, value: versionCodec.encode({ ...record, contentId: undefined }) }] });
  await hub.limit(3.5);
  await editReadme(hub, 3);
  expect(await hub.units()).toBe(3);
  await hub.send('POST', 'prune', { keep: 1 });
  expect(await hub.units()).toBe(1);
});

test('a replica counts like its home, with versioning and encryption', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const [s3, Bucket, bucket] = [sites.a.client(), 'bucket', 'bucket'];
  await s3.createBucket({ Bucket });
  await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
  await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
  await sites.a.admin.replicateBucket({ bucket, sites: ['b'] });
  const limitBoth = () =>
    Promise.all([sites.a, sites.b].map(({ admin }) => admin.setQuota({ bucket, bytes: 2 * unit })));
  await vi.waitFor(limitBoth, patiently);
  const usage = ({ admin } = sites.a) =>
    admin.listBuckets({}).then(([{ usedBytes, objects } = {}]) => ({ usedBytes, objects }));

  // The replica gets these changes at once, in the largest commits that it makes.
  await sites.b.stop();
  const hub = new Uploader(`${sites.a.server.endpoint}/_hf/bucket`, sites.a.server.credentials);
  await hub.create();
  await hub.commit([
    lines.file('weights', weights),
    ...Array.from({ length: 40 }, (_, at) => lines.file(`${at}`, `${at}`)),
  ]);
  await editReadme(hub, 2);
  await sites.b.start();
  await expect.poll(() => usage(sites.b), patiently).toEqual(await usage());

  const { Versions = [] } = await s3.listObjectVersions({ Bucket });
  await s3.deleteObjects({ Bucket, Delete: { Objects: Versions.map(({ Key, VersionId }) => ({ Key, VersionId })) } });
  await expect.poll(() => usage(sites.b), patiently).toEqual({ usedBytes: 0, objects: 0 });
  await hub.create();
  await hub.commit([lines.file('weights', weights)]);
  await expect.poll(() => usage(sites.b), patiently).toEqual(await usage());
});
