import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { UnrulyProxy } from '../../support/unruly-proxy.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { expectLimits, markup, runShownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Backups${needsBrowser}`, () => {
  const browser = useBrowser();
  const running = new AsyncDisposableStack();
  let site: TestSite;
  let folder: string;
  const open = () => browser.open(site.admin, site.server.credentials, '/backups');

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-backups-'));
    running.defer(() => rm(folder, { recursive: true }));
    site = running.use(await TestSite.start('a', { adminListen: '127.0.0.1:0' }));
    await site.client().createBucket({ Bucket: 'runs' });
    for (const Key of [`${markup}/a`, 'other']) await site.client().putObject({ Bucket: 'runs', Key, Body: 'before' });
  });
  afterAll(() => running.disposeAsync());

  test('explains how to turn backups on', async () => {
    await using visit = await open();
    await visit.page.getByText('This store has no backups').waitFor();
    await visit.review('backups-empty');
  });

  test('backs up, verifies, restores and prunes', async () => {
    const [backupUrl, backupKeyFile] = [join(folder, markup), join(folder, 'key')];
    await Promise.all([mkdir(backupUrl), writeFile(backupKeyFile, 'ab'.repeat(32), { mode: 0o600 })]);
    await site.stop();
    const retention = { backupKeepAllMs: 0, backupKeepDaily: 0, backupKeepWeekly: 0 };
    await site.start({ backupUrl, backupKeyFile, backupSchedule: 'off', drillSchedule: 'off', ...retention });
    await using visit = await open();
    const { page } = visit;
    const [client, jobs] = [site.client(), visit.section('Jobs')];
    const click = (name: string) => page.getByRole('button', { name }).last().click();

    await click('Back up now');
    await visit.confirm('Back up');
    await jobs.getByText('Backup done').waitFor();
    await client.putObject({ Bucket: 'runs', Key: `${markup}/a`, Body: 'after' });
    await Array.fromAsync(site.admin.createBackup({}));
    await page.getByRole('button', { name: 'Verify' }).nth(1).click();
    await visit.confirm('Verify');
    await jobs.getByText('Drill done').waitFor();
    expect(await page.getByRole('columnheader', { name: 'Series' }).count()).toBe(0);
    await visit.review('backups');

    const chooseObjects = async () => {
      await click('Restore');
      await page.getByLabel('Bucket', { exact: true }).fill('runs');
      await page.getByLabel('Prefix').fill(markup);
    };
    await chooseObjects();
    await page.getByLabel('new bucket').fill('copy');
    await runShownCommand(visit, site.directory);
    expect((await client.listObjectsV2({ Bucket: 'copy' })).Contents).toMatchObject([{ Key: `${markup}/a` }]);
    await chooseObjects();
    await page.getByLabel('new bucket').fill('earlier');
    await visit.review('backups-restore');
    await visit.confirm('Restore');
    await jobs.getByText('Restore of earlier done').waitFor();
    expect(await textOf(client, 'earlier', `${markup}/a`)).toBe('before');

    await click('Prune');
    await page.getByText('1 snapshot would be removed').waitFor();
    expect((await site.admin.listBackups({})).snapshots).toHaveLength(2);
    await visit.confirm('Prune', 'prune');
    await jobs.getByText('Prune done').waitFor();
    expect((await site.admin.listBackups({})).snapshots).toHaveLength(1);
  });

  test('stops a restore that it has not started', async () => {
    const silent = running.adopt(await UnrulyProxy.start(0), (proxy) => proxy.close());
    silent.decide = () => 'hang';
    await writeFile(join(folder, 'credentials'), 'aws_access_key_id=a\naws_secret_access_key=b');
    const url = `s3://backups/a?endpoint=${silent.endpoint}&credentials=${join(folder, 'credentials')}`;
    const reports = Array.fromAsync(site.admin.restoreBackup({ url, bucket: 'runs', into: 'held' }));
    await using visit = await open();
    const stop = visit.page.getByRole('button', { name: 'Stop this restore' });
    await stop.waitFor();
    await visit.review('backups-running');
    await stop.click();
    await visit.review('backups-stop');
    await visit.confirm('Stop');
    expect((await reports).at(-1)).toMatchObject({ state: 'failed', error: expect.stringContaining('cancelled') });
    await stop.waitFor({ state: 'detached' });
  });

  test('shows the excluded buckets, and the series if there are several', async () => {
    await site.stop();
    await site.start({ backupExclude: ['copy', 'earlier'] });
    await using other = await TestSite.start('b', {
      backupUrl: join(folder, markup),
      backupKeyFile: join(folder, 'key'),
      backupSchedule: 'off',
    });
    for (const { admin } of [other, site]) await Array.fromAsync(admin.createBackup({}));
    const [foreign, own] = (await site.admin.listBackups({})).snapshots.map(({ series }) => series.slice(0, 8));
    await using visit = await open();
    await visit.page.getByText('not backed up, as set by backup-exclude: copy, earlier.').waitFor();
    await visit.page.getByText('without copy, earlier').waitFor();
    await visit.page
      .getByRole('cell', { name: `${own} this store`, exact: true })
      .first()
      .waitFor();
    await visit.page.getByRole('cell', { name: `${foreign}`, exact: true }).waitFor();
    await visit.review('backups-series');
  });

  test('shows a read-only key no action, and a key for one prefix nothing', async () => {
    const [snapshot] = (await site.admin.listBackups({})).snapshots;
    await expectLimits(browser, site.admin, '/backups?action=prune', String(snapshot?.id.slice(0, 8)));
  });
});
