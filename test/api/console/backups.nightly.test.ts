import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { expectLimits, markup, runShownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Backups${needsBrowser}`, () => {
  const browser = useBrowser();
  const running = new AsyncDisposableStack();
  let site: TestSite;
  const open = () => browser.open(site.admin, site.server.credentials, '/backups');

  beforeAll(async () => {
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

  test('backs up, verifies, restores, prunes and removes', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-backups-'));
    running.defer(() => rm(folder, { recursive: true }));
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

    const [oldest] = (await site.admin.listBackups({})).snapshots;
    await Array.fromAsync(site.admin.createBackup({}));
    await page.getByRole('button', { name: 'Remove' }).nth(1).click();
    await visit.confirm('Remove', oldest?.id.slice(0, 8));
    await jobs.getByText('Removed 1 snapshot. The next pruning').waitFor();
    expect((await site.admin.listBackups({})).snapshots).not.toContainEqual(oldest);
  });

  test('shows a read-only key no action, and a key for one prefix nothing', async () => {
    const [snapshot] = (await site.admin.listBackups({})).snapshots;
    await expectLimits(browser, site.admin, '/backups?action=prune', String(snapshot?.id.slice(0, 8)));
  });
});
