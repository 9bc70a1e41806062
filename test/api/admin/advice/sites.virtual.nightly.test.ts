/** Follows the advice of `status` about other sites and about edges. */
import { randomBytes } from 'node:crypto';
import { cp, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { dayMs } from '../../../../src/base/units.ts';
import { findBucket } from '../../../../src/store/catalog/buckets.ts';
import { versionsOf } from '../../../../src/store/catalog/records/version.ts';
import { startEtcd } from '../../../../tools/engines/etcd.ts';
import { followAdvice, remedyByHand, untilReported } from '../../../support/advice.ts';
import { startJoinedSites, TestSite } from '../../../support/joined-sites.ts';
import { runHere } from '../../../support/run-command.ts';
import { withCatalog } from '../../../support/stopped-catalog.ts';
import { download, keysIn, TestEdge } from '../../../support/test-edge.ts';
import { leap } from '../../../virtual/scheduler.ts';

const Bucket = 'runs';
const patiently = { timeout: 60_000, interval: 250 };
type Change = Omit<Parameters<TestSite['admin']['replicateBucket']>[0], 'bucket'>;

const put = (site: TestSite, Key: string) => site.client().putObject({ Bucket, Key, Body: Key });
const untilHas = (site: TestSite, key: string) =>
  expect.poll(() => keysIn(site.client(), Bucket), patiently).toContain(key);

/** Creates the bucket with the object `first`, and waits until the replicas have it. */
async function replicate(home: TestSite, replicas: readonly TestSite[], change: Change = {}): Promise<void> {
  await home.client().createBucket({ Bucket });
  await put(home, 'first');
  await home.admin.replicateBucket({ bucket: Bucket, sites: replicas.map(({ name }) => name), ...change });
  const states = async () => (await home.admin.listReplication())[0]?.links.map(({ state }) => state);
  await expect.poll(states, patiently).toEqual(replicas.map(() => 'in-sync'));
  if (change.standby === undefined) return;
  for (const site of [home, ...replicas])
    await expect.poll(async () => (await site.admin.listReplication())[0]?.standby?.state, patiently).toBe('ready');
}

test('all sites report a cloned site but not a restarted one, and its writes are kept', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  await using clone = await TestSite.start('clone');
  const { a, b } = sites;
  await b.client().createBucket({ Bucket });
  for (let restarts = 0; restarts < 3; restarts++) {
    await b.stop();
    await b.start();
    await sleep(2_000);
    expect((await a.admin.status()).issues.map(({ code }) => code)).not.toContain('site.duplicate');
  }
  await Promise.all([b.stop(), clone.stop()]);
  await clone.erase();
  await cp(b.directory, clone.directory, { recursive: true });
  await b.start();
  await clone.start();
  await put(clone, 'stray');
  for (const { directory } of [a, clone]) await untilReported('site.duplicate', directory);
  const { endpoint, credentials: key } = clone.server;
  const FILE = join(clone.directory, 'credentials');
  await writeFile(FILE, `aws_access_key_id = ${key.accessKeyId}\naws_secret_access_key = ${key.secretAccessKey}`);
  await followAdvice('site.duplicate', b.directory, { fill: { URL: endpoint, FILE }, after: () => clone.stop() });
  await untilHas(b, 'stray');
});

test('a replica takes over from a home that is down, and the former home rejoins', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await replicate(a, [b]);
  await b.stop();
  await put(a, 'unreplicated');
  await a.stop();
  await b.start();
  await followAdvice('replication.home_unreachable', b.directory);

  await a.start();
  await followAdvice('replication.stopped', a.directory);
  await untilReported('replication.set_aside', a.directory);
});

test("the group's home is taken over, and comes back", async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await a.stop();
  await followAdvice('site.home_unreachable', b.directory);
  await a.start();
  await followAdvice('site.failed_over', a.directory);
  expect(await a.admin.listSites()).toMatchObject({ home: 'a' });
});

test('a restored home gives way to its replica', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  await replicate(a, [b]);
  await a.stop();
  const restore = await a.backUp();
  await a.start();
  await put(a, 'forgotten');
  await untilHas(b, 'forgotten');
  await a.stop();
  await restore();
  await a.start();
  await followAdvice('replication.home_restored', a.directory, { places: { b: b.directory } });
  await untilHas(a, 'forgotten');
});

test('a site is rebuilt, and another one takes over its bucket', async () => {
  await using sites = await startJoinedSites(['a', 'b']);
  const { a, b } = sites;
  const loseData = async () => {
    await b.stop();
    await b.erase();
    await b.start();
  };
  await loseData();
  const after = (printed: string) => b.admin.joinSite({ invitation: /site join (\S+)/.exec(printed)?.[1] ?? '' });
  await followAdvice('site.unreachable', a.directory, { choose: 'invite', after });

  await replicate(b, [a]);
  await loseData();
  await a.admit(b, { replace: true, force: true });
  await followAdvice('replication.stopped', a.directory);
  await put(a, 'accepted');
});

test('a slow standby is replaced and leaves the group, and writes go on without a standby that is down', async () => {
  await using sites = await startJoinedSites(['a', 'b', 'c']);
  const { a, b, c } = sites;
  await replicate(a, [b, c]);
  await a.admin.limitSite({ name: 'b', bytesPerSecond: 1024 });
  await a.client().putObject({ Bucket, Key: 'large', Body: randomBytes(1_000_000) });
  await a.admin.replicateBucket({ bucket: Bucket, standby: 'b' });
  await followAdvice('replication.standby_not_ready', a.directory, { fill: { SITE: 'c' } });
  await a.admin.removeSite({ name: 'b' });
  await followAdvice('site.removed', b.directory);

  await c.stop();
  await followAdvice('replication.standby_unreachable', a.directory);
  await put(a, 'accepted');
});

test('differences are repaired, deletes are undone, and an overdue verification is made up for', async () => {
  await using a = await TestSite.start('a', { siteVerifyPeriodMs: dayMs });
  await using b = await TestSite.start('b', { siteVerifyPeriodMs: 0, maxLogChanges: 1_000, undoWindowMs: dayMs });
  await a.admit(b);
  await replicate(a, [b]);
  await b.stop();
  const unverified = await runHere('site', 'verify', '--dir', a.directory);
  expect(unverified).toMatchObject({ code: 3, out: expect.stringContaining('Cannot reach site b') });
  await withCatalog(b.directory, async (kv) => {
    const { entries } = await kv.range({ ...versionsOf((await findBucket(kv, Bucket)).record.id, 'first'), limit: 1 });
    await kv.commit({ delete: entries.map(({ key }) => key) });
  });
  await b.start();
  await expect.poll(async () => (await runHere('site', 'verify', '--dir', a.directory)).out).toContain('first');
  await followAdvice('replication.differs', a.directory);
  await untilHas(b, 'first');

  const [s3, Objects] = [a.client(), Array.from({ length: 100 }, (_, at) => ({ Key: `data/${at}` }))];
  await Promise.all(Objects.map(({ Key }) => s3.putObject({ Bucket, Key, Body: new Uint8Array() })));
  await expect.poll(() => keysIn(b.client(), Bucket), patiently).toHaveLength(101);
  await s3.deleteObjects({ Bucket, Delete: { Objects } });
  await expect.poll(() => keysIn(b.client(), Bucket), patiently).toHaveLength(1);
  await followAdvice('data.mass_deletion', b.directory);
  expect(await keysIn(s3, Bucket)).toHaveLength(101);
  await expect.poll(() => keysIn(b.client(), Bucket), patiently).toHaveLength(101);
  await s3.deleteObjects({ Bucket, Delete: { Objects } });
  await expect.poll(() => keysIn(b.client(), Bucket), patiently).toHaveLength(1);
  await followAdvice('data.mass_deletion', b.directory, { choose: '--accept' });

  leap(3 * dayMs);
  await followAdvice('replication.unverified', a.directory);
});

test('the arbiter is corrected in one site after the other', async () => {
  const etcd = await startEtcd();
  onTestFinished(() => etcd.stop());
  const right = `etcd://${etcd.endpoint}/right`;
  await using sites = await startJoinedSites(['a', 'b'], { arbiter: right });
  const { a, b } = sites;
  const restart = (arbiter: string) => b.stop().then(() => b.start({ arbiter }));
  await replicate(a, [b], { standby: 'b', failsOverAutomatically: true });
  await restart('etcd://127.0.0.1:1/right');
  await remedyByHand('arbiter.failed', b.directory, () => restart(`etcd://${etcd.endpoint}/wrong`));
  await remedyByHand('arbiter.disagrees', b.directory, () => restart(right));
});

test('an edge gets its disk and its link back, is removed, and joins again', async () => {
  await using site = await TestSite.start('main');
  await site.client().createBucket({ Bucket });
  const secret = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) };
  await site.client().putObject({ Bucket, Key: 'my runs/secret', Body: 'x', ...secret });
  for (const Key of ['one', 'two']) await site.client().putObject({ Bucket, Key, Body: randomBytes(100_000) });
  await using edge = await TestEdge.start(site.admin, 'lyon', [Bucket]);
  await edge.run('warmup', 's3://runs/my runs');
  await followAdvice('edge.pin_unmet', edge.directory);

  const blocks = join(edge.directory, 'blocks');
  await rename(blocks, `${blocks}-away`);
  await writeFile(blocks, '');
  await download(edge.client(), Bucket, 'one');
  await remedyByHand('edge.disk_failed', edge.directory, async () => {
    await rm(blocks);
    await rename(`${blocks}-away`, blocks);
    await download(edge.client(), Bucket, 'two');
  });

  edge.link.cut('reset');
  await remedyByHand('edge.upstream_failed', edge.directory, () => edge.link.heal());

  edge.link.cut('reset');
  await untilReported('edge.upstream_failed', edge.directory);
  leap(5 * 60_000);
  await followAdvice('edge.disconnected', site.directory);
  edge.link.heal();
  await remedyByHand('edge.removed', edge.directory, () => edge.join(site.admin, { name: 'lyon', buckets: [Bucket] }));
});
