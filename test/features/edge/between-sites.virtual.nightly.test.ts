/** Edges together with replicas and failovers. */
import { randomBytes } from 'node:crypto';
import { expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { download, keysIn, statusOf, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'models';
const weights = randomBytes(1_000_000);

test('an edge of a replica writes through to the home, and moves to another upstream with its blocks', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.client().createBucket({ Bucket });
  await a.admin.replicateBucket({ bucket: Bucket, sites: ['b'] });
  await using edge = await TestEdge.start(b.admin, 'far', [Bucket]);
  await expect.poll(() => edge.status.buckets[0]?.viewAgeMs).toBeLessThan(5_000);
  await edge.client(a.server.credentials).putObject({ Bucket, Key: 'v1/weights', Body: weights });
  expect((await edge.run('warmup', 's3://models/v1')).code).toBe(0);

  // An edge that is away holds up neither `wait` nor a failover.
  edge.link.cut('reset');
  await a.client().putObject({ Bucket, Key: 'later', Body: 'x' });
  const status = async () => (await a.client().headObject({ Bucket, Key: 'later' })).ReplicationStatus;
  await expect.poll(status).toBe('COMPLETED');
  await b.admin.takeOverBucket({ bucket: Bucket });
  edge.link.heal();
  await expect.poll(() => keysIn(edge.client(), Bucket)).toEqual(['later', 'v1/weights']);

  await b.stop();
  await a.admin.takeOverBucket({ bucket: Bucket, force: true });
  await edge.join(a.admin, { name: 'far', buckets: [Bucket] });
  await edge.client(a.server.credentials).deleteObject({ Bucket, Key: 'later' });
  expect(await keysIn(edge.client(), Bucket)).toEqual(['v1/weights']);
  expect((await download(edge.client(), Bucket, 'v1/weights')).equals(weights)).toBe(true);
  expect(edge.status).toMatchObject({ receivedBytes: 0, pins: [{ missingBytes: 0 }] });
});

test("the view of an edge is as old as its upstream's replica, unless reads must be the latest", async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.client().createBucket({ Bucket });
  await a.client().putObject({ Bucket, Key: 'key', Body: 'x' });
  await a.admin.replicateBucket({ bucket: Bucket, sites: ['b'], readsLatest: true });
  await using edge = await TestEdge.start(b.admin, 'far', [Bucket]);
  await expect.poll(() => edge.status.buckets[0]?.viewAgeMs).toBeLessThan(5_000);
  await a.client().putObject({ Bucket, Key: 'key', Body: 'latest' });
  expect(String(await download(edge.client(), Bucket, 'key'))).toBe('latest');
  await a.stop();
  await expect.poll(() => edge.status.buckets[0]?.viewAgeMs).toBeGreaterThan(6_000);
  expect([edge.status.state, await statusOf(edge.client().getObject({ Bucket, Key: 'key' }))]).toEqual([
    'connected',
    503,
  ]);
});
