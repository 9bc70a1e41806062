/** Cold objects in replicas, backups, forks, edges and targets. */
import { randomBytes } from 'node:crypto';
import { readdir, readFile, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { setAsideBucketName } from '../../../src/features/sites/protocol/holding-buckets.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { classOf } from '../../../src/store/catalog/records/bucket.ts';
import { versionCodec, versionsIn } from '../../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import { remedyByHand } from '../../support/advice.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';
import { download, TestEdge } from '../../support/test-edge.ts';
import { backup, backupFolder } from '../backup/support.ts';
import { notifying, Receiver } from '../events/receiver.ts';
import { caughtUp } from '../targets/support.ts';

const Bucket = 'runs';
const patiently = { timeout: 120_000, interval: 250 };
const bodies = { 'old/large': randomBytes(3 * MiB), 'old/small': randomBytes(200 * KiB), hot: randomBytes(200 * KiB) };
const moved = { 'old/large': 'STANDARD_IA', 'old/small': 'STANDARD_IA', hot: 'STANDARD' };
const coldDisk = ({ directory }: TestSite) => join(directory, '..', 'hdd');

async function fill(site: TestSite): Promise<void> {
  await site.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  for (const [Key, Body] of Object.entries(bodies)) await site.client().putObject({ Bucket, Key, Body });
}

/** The ordinary placement keeps to the site's first volume, and the cold one gets a disk of its own. */
async function addColdDisk(site: TestSite): Promise<void> {
  const [first] = (await site.admin.status()).volumes;
  await place(site, { placement: `${first?.kind}=1` });
  // With only two disks, the catalog would need the journal on the cold one.
  await site.admin.addVolume({ path: `${coldDisk(site)}-spare`, kind: 'spare', force: true });
  await site.admin.addVolume({ path: coldDisk(site), kind: 'hdd', force: true });
  await expect.poll(async () => (await site.admin.status()).catalog.journals, patiently).toHaveLength(3);
  await place(site, { placement: 'hdd=1', copies: 1, cold: true });
}

function place(site: TestSite, change: { placement?: string; copies?: number; erasure?: string; cold?: boolean }) {
  return Array.fromAsync(site.admin.placeBucket({ bucket: Bucket, force: true, ...change }));
}

function addRule(site: TestSite) {
  const Transitions = [{ Days: 0, StorageClass: 'STANDARD_IA' as const }];
  const Rules = [{ Status: 'Enabled' as const, Filter: { Prefix: 'old/' }, Transitions }];
  return site.client().putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules } });
}

async function classesIn(site: TestSite, bucket = Bucket) {
  const { Contents = [] } = await site.client().listObjectsV2({ Bucket: bucket });
  return Object.fromEntries(Contents.map(({ Key, StorageClass }) => [Key, StorageClass]));
}

/** An object shows its cold class only when it no longer waits for a move. */
async function expectMoved(site: TestSite, bucket = Bucket): Promise<void> {
  await expect.poll(() => classesIn(site, bucket), patiently).toMatchObject(moved);
  for (const [key, body] of Object.entries(bodies))
    expect((await download(site.client(), bucket, key)).equals(body), key).toBe(true);
}

async function untilInSync(replica: TestSite, bucket = Bucket): Promise<void> {
  const nowMs = Date.now();
  const link = async () => (await replica.admin.listReplication()).find((each) => each.bucket === bucket)?.links[0];
  await expect.poll(async () => (await link())?.watermarkMs ?? 0, patiently).toBeGreaterThan(nowMs);
}

async function receivedBytes(site: TestSite): Promise<number> {
  const metrics = await (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();
  return Number(/^copyset_site_received_bytes\S* (\S+)$/m.exec(metrics)?.[1]);
}

/** Whether a file below the directory contains the beginning of the data. */
async function holds(directory: string, data: Buffer): Promise<boolean> {
  for (const name of await readdir(directory, { recursive: true })) {
    const path = join(directory, name);
    if ((await stat(path)).isFile() && (await readFile(path)).includes(data.subarray(0, 64))) return true;
  }
  return false;
}

test.each([
  { replica: 'a replica with a cold placement', hasCold: true, standby: undefined },
  { replica: 'a replica without a cold placement', hasCold: false, standby: undefined },
  { replica: 'a standby', hasCold: true, standby: 'west' },
])('a transition reaches $replica without any data', async ({ hasCold, standby }) => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  await fill(east);
  await addColdDisk(east);
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'], standby });
  await untilInSync(west);
  if (hasCold) await addColdDisk(west);
  const before = await receivedBytes(west);
  expect(before).toBeGreaterThan(3 * MiB);

  await addRule(east);
  await expectMoved(east);
  await expectMoved(west);
  await untilInSync(west);
  expect(await receivedBytes(west)).toBe(before);
  if (hasCold) expect(await holds(coldDisk(west), bodies['old/large'])).toBe(true);
  expect(await runCommand(['site', 'verify', '--dir', west.directory])).toMatchObject({ code: 0 });
});

/** Leaves west stopped, and so far behind that it must scan a bucket with cold objects. */
async function fallBehind(east: TestSite, west: TestSite): Promise<void> {
  await east.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  await addColdDisk(east);
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  await untilInSync(west);
  await addColdDisk(west);
  await west.stop();
  for (const [Key, Body] of Object.entries(bodies)) await east.client().putObject({ Bucket, Key, Body });
  await addRule(east);
  await expectMoved(east);
  // More changes than the log keeps make the replica scan.
  for (let at = 0; at < 40; at++) await east.client().putObject({ Bucket, Key: `note-${at}`, Body: 'x' });
  await sleep(120_000);
}

test('a scan goes on without the cold disk', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1, maxLogChanges: 10 });
  const { east, west } = sites;
  await fallBehind(east, west);
  await rename(coldDisk(west), `${coldDisk(west)}-away`);
  await west.start();
  await untilInSync(west);
  expect((await download(west.client(), Bucket, 'old/large')).equals(bodies['old/large'])).toBe(true);
});

test('a scan writes large cold objects straight to the cold disk, and a fork of them needs no large data', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1, maxLogChanges: 10 });
  const { east, west } = sites;
  await fallBehind(east, west);
  await west.start();
  await untilInSync(west);
  await expectMoved(west);
  expect(await holds(coldDisk(west), bodies['old/large'])).toBe(true);
  expect(await holds(west.directory, bodies.hot)).toBe(true);
  expect(await holds(west.directory, bodies['old/large'])).toBe(false);

  const before = await receivedBytes(west);
  expect(await runCommand(['bucket', 'fork', `s3://${Bucket}/`, 'frozen', '--dir', east.directory])).toMatchObject({
    code: 0,
  });
  await untilInSync(west, 'frozen');
  for (const site of [east, west]) await expectMoved(site, 'frozen');
  expect((await receivedBytes(west)) - before).toBeLessThan(MiB);
  expect(await holds(west.directory, bodies['old/large'])).toBe(false);
});

test('a standby without its cold disk confirms cold and hot writes, and moves them when the disk is back', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  await east.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  await addColdDisk(east);
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'], standby: 'west' });
  await untilInSync(west);
  await addColdDisk(west);
  const restartWest = async (from: string, to: string) => {
    await west.stop();
    await rename(from, to);
    await west.start();
    await untilInSync(west);
  };
  await restartWest(coldDisk(west), `${coldDisk(west)}-away`);
  for (const [Key, Body] of Object.entries(bodies))
    await east.client().putObject({ Bucket, Key, Body, StorageClass: Key === 'hot' ? 'STANDARD' : 'STANDARD_IA' });
  expect(await classesIn(west)).toEqual({ 'old/large': 'STANDARD', 'old/small': 'STANDARD', hot: 'STANDARD' });
  await remedyByHand('replication.cold_failed', east.directory, () =>
    restartWest(`${coldDisk(west)}-away`, coldDisk(west)),
  );
  await expectMoved(west);
});

/** West, which is stopped, takes over while east is down. */
async function failOver(east: TestSite, west: TestSite): Promise<void> {
  await east.stop();
  await west.start();
  await west.admin.takeOverBucket({ bucket: Bucket, force: true });
  await east.start();
  await expect.poll(async () => (await east.admin.listReplication())[0]?.home, patiently).toBe('west');
}

test('a cold write that is set aside leaves the cold disk if its new bucket has no cold placement', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  await east.admin.createBucket({ bucket: Bucket });
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  const loseWrite = async (Key: string) => {
    await untilInSync(west);
    await west.stop();
    await east.client().putObject({ Bucket, Key, Body: bodies.hot, StorageClass: 'STANDARD_IA' });
    await failOver(east, west);
    await Array.fromAsync(east.admin.rejoinBucket({ bucket: Bucket }));
  };
  await loseWrite('first');
  await east.admin.takeOverBucket({ bucket: Bucket });
  await addColdDisk(east);
  await loseWrite('second');
  await sleep(120_000);
  await east.stop();
  await withCatalog(east.directory, async (kv) => {
    const { record: holder } = await findBucket(kv, setAsideBucketName(Bucket));
    const held = await Array.fromAsync(scanRecords(kv, versionCodec, versionsIn(holder.id)), ({ record }) => record);
    const classId = classOf(holder);
    expect(held).toMatchObject([{ classId }, { key: 'second', isCold: true, classId }]);
  });
});

test('a transition that a forced failover has left behind is undone, and nothing is set aside', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  await fill(east);
  await addColdDisk(east);
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  await untilInSync(west);
  await west.stop();
  await addRule(east);
  await expectMoved(east);
  await failOver(east, west);
  await untilInSync(east);
  expect(new Set(Object.values(await classesIn(east)))).toEqual(new Set(['STANDARD']));
  expect((await east.admin.listBuckets({})).map(({ name }) => name)).toEqual([Bucket]);
  expect(await runCommand(['site', 'verify', '--dir', east.directory])).toMatchObject({ code: 0 });
});

test('an undo brings a cold object back without a copy on the ordinary disk', async () => {
  await using sites = await startJoinedSites(['east', 'west'], { volumes: 1 });
  const { east, west } = sites;
  await east.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  await addColdDisk(east);
  await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
  const [Key, Body] = ['old/large', bodies['old/large']];
  await east.client().putObject({ Bucket, Key, Body, StorageClass: 'STANDARD_IA' });
  await untilInSync(west);
  await east.client().deleteObject({ Bucket, Key });
  await untilInSync(west);
  const undo = ['undo', `s3://${Bucket}`, '--since', '1h', '--yes', '--dir', west.directory];
  expect(await runCommand(undo)).toMatchObject({ code: 0, err: '' });
  expect(await classesIn(east)).toEqual({ [Key]: 'STANDARD_IA' });
  expect(await holds(east.directory, Body)).toBe(false);
});

test('a backup after a move uploads no data, and restores the cold objects in any store', async () => {
  const { url, path, from } = await backupFolder();
  const settings = { backupUrl: url, backupKeyFile: path('key'), backupSchedule: 'off', drillSchedule: 'off' };
  await using site = await TestSite.start('a', { ...settings, volumes: 4 });
  await fill(site);
  await place(site, { erasure: '2+2', cold: true });
  const create = async () => (await backup('create', '--dir', site.directory)).snapshot?.addedBytes;
  expect(await create()).toBeGreaterThan(3 * MiB);
  await addRule(site);
  await expectMoved(site);
  expect(await create()).toBeLessThan(20 * KiB);

  await Array.fromAsync(site.admin.restoreBackup({ bucket: Bucket, into: 'copy' }));
  expect(await classesIn(site, 'copy')).toEqual(moved);
  await expectMoved(site, 'copy');
  for (const volumes of [4, 1]) {
    await using other = await TestSite.start('b', { volumes });
    const { last } = await runCommand(['backup', 'restore', ...from, '--dir', other.directory]);
    expect(await classesIn(other)).toEqual(moved);
    await expectMoved(other);
    expect((await other.admin.listBuckets({}))[0]?.cold !== undefined).toBe(volumes === 4);
    expect(JSON.stringify(last).includes('the original had a cold one')).toBe(volumes === 1);
  }
});

test('an edge serves objects across their move, which neither a target nor a webhook notices', async () => {
  await using receiver = await Receiver.start();
  await using site = await TestSite.start('a', { volumes: 1, ...receiver.settings });
  await fill(site);
  await addColdDisk(site);
  await site.client().putBucketNotificationConfiguration(notifying(Bucket));
  const target = join(site.directory, '..', 'target');
  await site.admin.addTarget({ name: 'nas', bucket: Bucket, url: target });
  await caughtUp(site.admin, 'nas');
  const copied = async () => (await stat(join(target, 'old/large'))).ctimeMs;
  const copiedAtMs = await copied();
  await using edge = await TestEdge.start(site.admin, 'gpu', [Bucket]);
  const atEdge = edge.client();
  await download(atEdge, Bucket, 'old/large', 'bytes=0-99');

  await addRule(site);
  await expectMoved(site);
  const classAtEdge = async () => (await atEdge.headObject({ Bucket, Key: 'old/small' })).StorageClass;
  await expect.poll(classAtEdge, patiently).toBe('STANDARD_IA');
  expect((await download(atEdge, Bucket, 'old/large')).equals(bodies['old/large'])).toBe(true);
  await caughtUp(site.admin, 'nas');
  expect(await copied()).toBe(copiedAtMs);
  await site.client().putObject({ Bucket, Key: 'last', Body: 'x' });
  await expect.poll(() => receiver.lines, patiently).toEqual(['ObjectCreated:Put last']);
});
