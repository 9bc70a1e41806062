/** Event notifications together with replication and backups. */
import { expect, test, vi } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { backup, backupFolder } from '../backup/support.ts';
import { notifying, Receiver } from './receiver.ts';

const patiently = { timeout: 30_000, interval: 100 };
const Bucket = 'runs';

function drained(site: TestSite) {
  return expect.poll(async () => (await site.admin.status()).webhooks, patiently).toMatchObject([{ waiting: 0 }]);
}

test('only the site that accepts a write reports it', async () => {
  await using atA = await Receiver.start();
  await using atB = await Receiver.start();
  await using a = await TestSite.start('a', atA.settings);
  await using b = await TestSite.start('b', atB.settings);
  await a.admit(b);
  await a.client().createBucket({ Bucket });
  await a.admin.replicateBucket({ bucket: Bucket, sites: ['a', 'b'] });
  const put = (site: TestSite, Key: string) => site.client().putObject({ Bucket, Key, Body: 'data' });
  await vi.waitFor(() => b.client().putBucketNotificationConfiguration(notifying(Bucket)), patiently);
  await put(b, 'forwarded');
  await vi.waitFor(() => b.admin.takeOverBucket({ bucket: Bucket }).then(() => put(a, 'moved')), patiently);
  await b.admin.replicateBucket({ bucket: Bucket, isMultiPrimary: true });
  // Until `a` has become a writer, it forwards its writes.
  await vi.waitUntil(async () => (await put(a, 'anywhere')) && atA.events.length > 1, patiently);
  await Promise.all([drained(a), drained(b)]);
  expect(new Set(atA.lines)).toEqual(new Set(['ObjectCreated:Put forwarded', 'ObjectCreated:Put anywhere']));
  expect(atB.lines.filter((line) => !line.endsWith('anywhere'))).toEqual(['ObjectCreated:Put moved']);
});

test('a restore brings back the rules under the same name only, and causes no events', async () => {
  await using receiver = await Receiver.start();
  const { url, path } = await backupFolder();
  const settings = { backupUrl: url, backupKeyFile: path('key'), backupSchedule: 'off', drillSchedule: 'off' };
  await using site = await TestSite.start('a', { ...receiver.settings, ...settings });
  const s3 = site.client();
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: 'old', Body: 'data' });
  await s3.putBucketNotificationConfiguration(notifying(Bucket));
  await backup('create', '--dir', site.directory);
  await s3.deleteObject({ Bucket, Key: 'old' });
  await s3.deleteBucket({ Bucket });
  for (const into of [Bucket, 'copy']) {
    await Array.fromAsync(site.admin.restoreBackup({ bucket: Bucket, into }));
    await s3.putObject({ Bucket: into, Key: `new-in-${into}`, Body: 'data' });
  }
  await drained(site);
  expect(receiver.lines.sort()).toEqual(['ObjectCreated:Put new-in-runs', 'ObjectRemoved:Delete old']);
});
