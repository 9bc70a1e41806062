import { CreateBucketCommand, GetObjectCommand, ListBucketsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { startJoinedSites } from '../../../test/support/joined-sites.ts';

const policy = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});

test("empty sites take over the group's keys, and all of them reach each other", async () => {
  await using sites = await startJoinedSites(['a', 'b', 'c']);
  const { a, b, c } = sites;
  expect(c.server.credentials).toEqual(a.server.credentials);
  await c.client(a.server.credentials).send(new ListBucketsCommand());
  expect((await c.admin.status()).accountId).toBe((await a.admin.status()).accountId);

  const key = await a.admin.createKey({ name: 'ann', policy });
  await expect.poll(() => b.admin.listKeys()).toEqual(await a.admin.listKeys());
  await b.client(key).send(new ListBucketsCommand());

  await b.client().send(new CreateBucketCommand({ Bucket: 'models' }));
  await b.client().send(new PutObjectCommand({ Bucket: 'models', Key: 'config', Body: 'text' }));
  await b.admin.replicateBucket({ bucket: 'models', sites: ['c'] });
  await expect.poll(async () => (await c.admin.status()).replication?.[0]?.links[0]?.state).toBe('in-sync');
  const { Body } = await c.client(key).send(new GetObjectCommand({ Bucket: 'models', Key: 'config' }));
  expect(await Body?.transformToString()).toBe('text');

  const statesAt = async (site: typeof a) => (await site.admin.listSites()).sites.map(({ state }) => state);
  expect(await statesAt(c)).toEqual(['connected', 'connected', 'this-site']);
  await expect.poll(() => statesAt(b), { timeout: 5_000 }).toEqual(['connected', 'this-site', 'connected']);
});
