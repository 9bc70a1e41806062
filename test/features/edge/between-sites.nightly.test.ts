/** Edges together with replicas, failovers, nodes and TLS. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { S3Client } from '../../support/client.ts';
import { patiently, startDevSite } from '../../support/dev-site.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { testCertificate } from '../../support/test-certificate.ts';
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

test('an edge with TLS follows a site of nodes while each of them is killed', async () => {
  await using site = await startDevSite();
  const folder = await mkdtemp(join(tmpdir(), 'copyset-edge-tls-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const tls = { cert: join(folder, 'cert'), key: join(folder, 'key') };
  await Promise.all([writeFile(tls.cert, testCertificate.cert), writeFile(tls.key, testCertificate.key)]);
  await site.nodes[0].clientWith(site.ready).createBucket(Bucket);
  await using edge = await TestEdge.start(site.nodes[0].admin, 'far', [Bucket], { tls });
  expect(edge.grant.addresses).toHaveLength(3);
  const target = { endpoint: edge.status.endpoint, ca: testCertificate.cert };
  using reader = new S3Client({ ...edge.grant, ...target });
  using writer = new S3Client({ ...site.ready, ...target });
  for (const node of site.nodes) {
    await node.kill();
    const body = randomBytes(100_000);
    await expect.poll(() => writer.put(Bucket, 'key', body), patiently).toBeDefined();
    await expect.poll(async () => (await reader.get(Bucket, 'key'))?.body.equals(body), patiently).toBe(true);
    await site.restartNodes();
    await site.untilSafe();
  }
  expect((await site.nodes[2].admin.status({})).edges).toMatchObject([{ name: 'far', state: 'connected' }]);
});
