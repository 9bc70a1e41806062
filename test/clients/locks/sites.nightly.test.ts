/** Locks in replicated buckets. */

import { CreateMultipartUploadCommand, DeleteObjectCommand, GetObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { locksAt, placeOf, putFenced } from './support.ts';

const at = (site: TestSite) => placeOf(site.server);
const acquire = (site: TestSite) => locksAt(at(site)).acquire('models', 'job', { ttlMs: 3_000 });

async function untilInSync(site: TestSite): Promise<void> {
  const states = async () => (await site.admin.listReplication())[0]?.links.map(({ state }) => state);
  await expect.poll(async () => new Set(await states()), { timeout: 60_000 }).toEqual(new Set(['in-sync']));
}

test('the home decides for all sites, and tokens increase after a move and a forced failover', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'models' });
  const first = await locksAt(at(a)).acquire('models', 'job', { ttlMs: 5_000 });
  await a.admin.replicateBucket({ bucket: 'models', sites: ['b'] });
  await untilInSync(b);
  await expect(locksAt(at(b)).acquire('models', 'job', { waitMs: 0 })).rejects.toMatchObject({ code: 'conflict' });
  expect(await Array.fromAsync(locksAt(at(b)).list('models'))).toMatchObject([{ token: first.token }]);
  expect(await putFenced(at(b), first)).toBe(200);

  await b.admin.takeOverBucket({ bucket: 'models' });
  expect([await putFenced(at(a), first), await putFenced(at(b), first)]).toEqual([412, 412]);
  const second = await acquire(a);
  expect(first.signal.aborted).toBe(true);
  expect(second.token).toBeGreaterThan(first.token);

  await untilInSync(a);
  await b.stop();
  await a.admin.takeOverBucket({ bucket: 'models', force: true });
  expect([await putFenced(at(a), first), await putFenced(at(a), second)]).toEqual([412, 412]);
  const third = await acquire(a);
  expect(third.token).toBeGreaterThan(second.token);
  expect(await putFenced(at(a), third)).toBe(200);
});

test('a writer of a multi-primary bucket forwards every write that has a token', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'models' });
  await a.admin.replicateBucket({ bucket: 'models', sites: ['b'], isMultiPrimary: true });
  const latest = { Bucket: 'models', Key: 'latest' };
  const s3 = b.client();
  const beginUpload = async (Metadata = {}) =>
    (await s3.send(new CreateMultipartUploadCommand({ ...latest, Metadata }))).UploadId;
  await expect.poll(() => beginUpload().catch(String), { timeout: 60_000 }).toMatch(/\.b$/);

  const lock = await locksAt(at(b)).acquire('models', 'job');
  expect(await putFenced(at(b), lock)).toBe(200);
  expect(await beginUpload(lock.metadata)).toMatch(/\.a$/);
  await lock.release();
  expect(await putFenced(at(b), lock)).toBe(412);
  const deletion = new DeleteObjectCommand(latest);
  deletion.middlewareStack.add(
    (next) => (args) => {
      Object.assign((args.request as { headers: object }).headers, { 'x-amz-meta-copyset-lock': lock.fence });
      return next(args);
    },
    { step: 'build' },
  );
  await expect(s3.send(deletion)).rejects.toMatchObject({ name: 'PreconditionFailed' });
  expect(await (await s3.send(new GetObjectCommand(latest))).Body?.transformToString()).toBe(lock.fence);
});

test('a home whose standby is gone neither renews nor grants a lock', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.admin.createBucket({ bucket: 'models' });
  await a.admin.replicateBucket({ bucket: 'models', sites: ['b'], standby: 'b' });
  const standby = async () => (await a.admin.listReplication())[0]?.standby?.state;
  await expect.poll(standby, { timeout: 60_000 }).toBe('ready');
  const lock = await acquire(a);
  await b.stop();
  await expect.poll(() => lock.signal.aborted).toBe(true);
  await expect(locksAt(at(a)).acquire('models', 'other', { waitMs: 0 })).rejects.toThrow(/503|within/);
});
