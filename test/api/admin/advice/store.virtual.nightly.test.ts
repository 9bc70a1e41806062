/** Follows the advice of `status` about the volumes, the catalog and the services of one server. */

import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { dayMs } from '../../../../src/base/units.ts';
import { backup, backupFolder } from '../../../features/backup/support.ts';
import { notifying, Receiver } from '../../../features/events/receiver.ts';
import { testFolder } from '../../../store/encryption/support.ts';
import { expectDiagnosis, followAdvice, remedyByHand, untilReported } from '../../../support/advice.ts';
import { TestSite } from '../../../support/joined-sites.ts';
import { runCommand } from '../../../support/run-command.ts';
import { copiesOn, flipByte } from '../../../support/segment-frames.ts';
import { download } from '../../../support/test-edge.ts';
import { leap } from '../../../virtual/scheduler.ts';

const Bucket = 'models';
const Body = randomBytes(100_000);

async function startWithObject(settings: Parameters<typeof TestSite.start>[1] = {}): Promise<TestSite> {
  const site = await TestSite.start('a', settings);
  await site.client().createBucket({ Bucket });
  await site.client().putObject({ Bucket, Key: 'v1/weights', Body });
  return site;
}

async function volumePaths({ admin }: TestSite): Promise<string[]> {
  return (await admin.status()).volumes.map(({ path }) => path).toSorted();
}

/** Corrupts every copy, and lets the store find that. */
async function loseAllData(site: TestSite): Promise<void> {
  for (const path of await volumePaths(site))
    for (const copy of (await copiesOn(path)).values()) await flipByte(copy, 0);
  await Array.fromAsync(site.admin.scrub());
}

test('a bucket gets the volumes that it needs', async () => {
  const path = await testFolder();
  await using site = await startWithObject({ volumes: 2 });
  await site.admin.addVolume({ path: path('fast'), kind: 'flash' });
  await Array.fromAsync(
    site.admin.placeBucket({ bucket: Bucket, placement: 'flash=1,disk=1', copies: 2, force: true }),
  );
  await site.admin.createBucket({ bucket: 'wide', copies: 3 });
  await site.client().putObject({ Bucket: 'wide', Key: 'weights', Body });
  await rename(path('fast'), path('away'));
  await runCommand(['volume', 'retire', path('fast'), '--dir', site.directory]);
  await followAdvice('volume.too_few', site.directory, { fill: { PATH: path('third') } });
  await followAdvice('volume.kind_missing', site.directory, { fill: { PATH: path('faster') } });
});

test('a failing disk is replaced, and a lost one is forgotten', async () => {
  const path = await testFolder();
  await using site = await startWithObject({ volumes: 4, warnAfterMs: 1_000, lostAfterMs: 1_000, autoDrain: 'off' });
  const [failing = '', lost = ''] = await volumePaths(site);
  const corrupted = new Set<string>();
  const harm = async () => {
    const Key = `${corrupted.size}`;
    for (const at of [1, 2, 3]) await site.client().putObject({ Bucket, Key: Key + at, Body: randomBytes(20_000) });
    for (const [block, copy] of await copiesOn(failing)) {
      if (!corrupted.has(block)) await flipByte(copy, 0);
      corrupted.add(block);
    }
    await Array.fromAsync(site.admin.scrub());
    return (await site.admin.status()).diskErrors?.[0]?.state;
  };
  await expect.poll(harm, { timeout: 60_000 }).toBe('growing');
  await followAdvice('volume.failing', site.directory, { fill: { NEW_PATH: path('new') } });

  await rename(lost, `${lost}-away`);
  await followAdvice('volume.lost', site.directory, { choose: 'forget' });
  expect((await download(site.client(), Bucket, 'v1/weights')).equals(Body)).toBe(true);
});

test('a disk that was retired with last copies is added again', async () => {
  await using site = await TestSite.start('a', { volumes: 4 });
  await site.admin.createBucket({ bucket: Bucket, copies: 1 });
  await site.client().putObject({ Bucket, Key: 'weights', Body });
  const paths = await volumePaths(site);
  const copies = await Promise.all(paths.map(copiesOn));
  const path = paths[copies.findIndex(({ size }) => size > 0)] ?? '';
  await rename(path, `${path}-away`);
  await untilReported('volume.offline', site.directory);
  await runCommand(['volume', 'retire', path, '--dir', site.directory]);
  await followAdvice('data.lost', site.directory, { choose: 'volume add', before: () => rename(`${path}-away`, path) });
  expect((await download(site.client(), Bucket, 'weights')).equals(Body)).toBe(true);
});

test('journals come back, or are given up', async () => {
  await using site = await startWithObject({ volumes: 3, lostAfterMs: dayMs });
  const [first = '', second = ''] = (await site.admin.status()).catalog.journals.map(({ path }) => join(path, '..'));
  const write = () => site.client().putObject({ Bucket, Key: 'empty', Body: new Uint8Array() });
  await rename(first, `${first}-away`);
  await untilReported('volume.offline', site.directory);
  await untilReported('catalog.journal_failed', site.directory);
  await expectDiagnosis('degraded', site.directory);
  await remedyByHand('catalog.journal_failed', site.directory, () =>
    remedyByHand('volume.offline', site.directory, () => rename(`${first}-away`, first)),
  );

  for (const path of [first, second]) await rm(path, { recursive: true });
  await expect.poll(() => write().catch(() => 'refused')).toBe('refused');
  await untilReported('catalog.read_only', site.directory);
  await expectDiagnosis('journals_lost', site.directory);
  await followAdvice('catalog.read_only', site.directory, { after: () => site.stop().then(() => site.start()) });
  await write();
  expect((await download(site.client(), Bucket, 'v1/weights')).equals(Body)).toBe(true);
});

test('lost objects return from a backup or from their source, and backups work again', async () => {
  const { path, url } = await backupFolder();
  const schedule = { backupSchedule: 'off', drillSchedule: 'off' };
  await using site = await startWithObject({ backupUrl: url, backupKeyFile: path('key'), ...schedule });
  const { directory } = site;
  const fail = (verb: string) => runCommand(['backup', verb, '--dir', directory]);
  await backup('create', '--dir', directory);

  await rename(url, path('away'));
  for (const verb of ['create', 'prune']) await fail(verb);
  await followAdvice('backup.failed', directory, { before: () => rename(path('away'), url) });
  await followAdvice('backup.prune_failed', directory);

  const packs = await readdir(join(url, 'packs'), { recursive: true });
  const pack = join(url, 'packs', packs.find((name) => name.includes('/')) ?? '');
  await writeFile(pack, (await readFile(pack)).fill(0, 50_000, 50_100));
  await fail('verify');
  await followAdvice('backup.drill_failed', directory, { choose: ['create', 'verify'] });

  await loseAllData(site);
  await followAdvice('data.lost', directory, { choose: 'backup restore' });
  expect((await download(site.client(), Bucket, 'v1/weights')).equals(Body)).toBe(true);
  await site.client().deleteObject({ Bucket: 'models-restored', Key: 'v1/weights' });

  await mkdir(path('source'));
  await writeFile(path('source', 'weights'), Body);
  await writeFile(path('source', 'new'), Body.subarray(1));
  await site.client().putObject({ Bucket, Key: 'v1/new', Body: Body.subarray(1) });
  await loseAllData(site);
  await fail('create');
  const fill = { DIRECTORY: path('source'), PREFIX: 'v1' };
  await followAdvice('backup.incomplete', directory, {
    before: () => followAdvice('data.lost', directory, { choose: 'sync', fill }),
  });
});

test("the schedule prunes again a day after another store's last backup", async () => {
  const { path, url } = await backupFolder();
  const settings = { backupUrl: url, backupKeyFile: path('key'), drillSchedule: 'off' };
  await using trial = await TestSite.start('b', { ...settings, backupSchedule: 'off' });
  await backup('create', '--dir', trial.directory);
  await using site = await startWithObject({
    ...settings,
    backupKeepAllMs: 0,
    backupKeepDaily: 1,
    backupKeepWeekly: 1,
  });
  await untilReported('backup.other_series', site.directory);
  const readOwn = async () => {
    const { snapshots, ownSeries } = await site.admin.listBackups({});
    return snapshots.filter(({ series }) => series === ownSeries).map(({ id }) => id);
  };
  const [first] = await readOwn();
  await backup('create', '--dir', site.directory);
  await remedyByHand('backup.other_series', site.directory, () => leap(dayMs));
  await expect.poll(readOwn, { timeout: 60_000 }).not.toContain(first);
});

test('the master key file is repaired, and a missing key is put back', async () => {
  await using site = await startWithObject();
  await site.client().putObject({ Bucket, Key: 'secret', Body, ServerSideEncryption: 'AES256' });
  const [file, other] = [join(site.directory, 'master-key'), (await testFolder())('other')];
  const original = await readFile(file);
  await writeFile(file, 'damaged');
  await remedyByHand('encryption.keys_failed', site.directory, () => writeFile(file, original));

  await runCommand(['encryption', 'create-master-key', other]);
  await site.stop();
  await writeFile(file, await readFile(other));
  await site.start();
  await remedyByHand('encryption.key_missing', site.directory, () => writeFile(file, original));
});

test('a target gets its directory back, loses an object that it cannot take, and catches up', async () => {
  const path = await testFolder();
  await using site = await startWithObject();
  const put = (Key: string, more = {}) => site.client().putObject({ Bucket, Key, Body, ...more });
  await site.admin.addTarget({ name: 'nas', bucket: Bucket, url: path('nas') });
  await put('secret', { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) });
  expect((await untilReported('target.uncopied', site.directory)).message).not.toContain('--overwrite');
  await remedyByHand('target.uncopied', site.directory, () => site.client().deleteObject({ Bucket, Key: 'secret' }));

  await rename(path('nas'), path('away'));
  await put('later');
  await remedyByHand('target.stopped', site.directory, () => rename(path('away'), path('nas')));

  await site.admin.limitTarget({ name: 'nas', bytesPerSecond: 1_024 });
  await put('slow', { Body: randomBytes(2_000_000) });
  leap(16 * 60_000);
  await remedyByHand('replication.behind', site.directory, () => site.admin.limitTarget({ name: 'nas' }));
});

test('a target replaces an earlier copy that it does not know, and keeps its options', async () => {
  const url = (await testFolder())("Bob's nas");
  await using site = await startWithObject();
  const target = { name: 'nas', bucket: Bucket, prefix: 'v1/', url, deletes: true };
  const copiedBytes = async () => (await readFile(join(url, 'v1/weights'))).byteLength;
  await site.admin.addTarget(target);
  await expect.poll(copiedBytes, { timeout: 30_000 }).toBe(Body.byteLength);
  // Like a move to another site, this gives the target a new id, which has no records of copies.
  await site.admin.removeTarget({ name: 'nas' });
  await site.client().putObject({ Bucket, Key: 'v1/weights', Body: 'new' });
  await site.admin.addTarget({ ...target, bytesPerSecond: 1_234_567 });
  const before = async () => expect(await copiedBytes()).toBe(Body.byteLength);
  await followAdvice('target.uncopied', site.directory, { choose: '--overwrite', before });
  expect(await copiedBytes()).toBe(3);
  expect(await site.admin.listTargets({})).toMatchObject([{ ...target, limitBytesPerSecond: 1_234_567 }]);
});

test('a receiver comes back, and the events that it has missed are reported for a day', async () => {
  await using receiver = await Receiver.start();
  await using site = await startWithObject({ ...receiver.settings, maxWaitingEvents: 100 });
  const s3 = site.client();
  await s3.putBucketNotificationConfiguration(notifying(Bucket));
  await receiver.kill();
  await Promise.all(Array.from({ length: 110 }, (_, at) => s3.putObject({ Bucket, Key: `${at}`, Body: 'x' })));
  await untilReported('webhook.missed_events', site.directory);
  leap(60_000);
  await remedyByHand('webhook.behind', site.directory, () => receiver.listen());
  await remedyByHand('webhook.missed_events', site.directory, () => leap(dayMs));
});
