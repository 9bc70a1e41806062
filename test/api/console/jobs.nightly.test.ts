/** Jobs that are refused, that end while their page is closed, and that solve a problem of the Overview. */
import { randomBytes } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { startWithBackups } from '../../features/backup/support.ts';
import { startDevSite } from '../../support/dev-site.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from './browser.ts';
import { acceptLosses, choose } from './pages.ts';

const goTo = ({ page }: Visit, name: string) =>
  page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();

describe.skipIf(noBrowser)(`jobs in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('a restore explains mistakes in its dialog, and its damage stays visible', async () => {
    const { site, client, url, create } = await startWithBackups();
    await client.putObject({ Bucket: 'models', Key: 'weights', Body: randomBytes(100_000) });
    await create();
    await client.deleteObject({ Bucket: 'models', Key: 'weights' });
    await rm(join(url, 'packs'), { recursive: true });
    await using visit = await browser.open(site.admin, site.server.credentials, '/backups');
    const { page } = visit;
    const dialog = page.getByRole('dialog');
    const fill = async (bucket: string, prefix: string, into: string) => {
      await dialog.getByLabel('Bucket', { exact: true }).fill(bucket);
      await dialog.getByLabel('Prefix').fill(prefix);
      await dialog.getByLabel('new bucket').fill(into);
    };
    await page.getByRole('button', { name: 'Restore' }).click();
    await dialog.getByText('The snapshot has models.').waitFor();
    for (const [bucket, prefix, into, error] of [
      ['modles', '', '', 'has no bucket modles'],
      ['models', '', '', 'Give the new bucket another name'],
      ['models', 'x/', 'copy', 'no object whose key begins with "x/"'],
      ['models', '', 'My Copy', 'Invalid bucket name'],
    ] as const) {
      await fill(bucket, prefix, into);
      await dialog.locator('button[type=submit]').click();
      expect(await dialog.getByRole('alert').filter({ hasText: error }).textContent()).not.toMatch(/--|copyset/);
    }
    expect(await visit.section('Jobs').count()).toBe(0);

    // The browser gets only the first report, as if the user had closed the page at once.
    await page.route('**/v1/followJob', (route) => route.abort());
    await page.route('**/v1/restoreBackup', async (route) => {
      const response = await route.fetch({
        headers: { ...(await route.request().allHeaders()), 'sec-fetch-site': 'same-origin' },
      });
      const [first] = (await response.text()).split('\n');
      await route.fulfill({ response, body: `${first}\n` });
    });
    await fill('models', '', 'copy');
    await dialog.locator('button[type=submit]').click();
    await visit.section('Jobs').getByRole('progressbar').waitFor();
    await page.goto('/objects');
    await page.unrouteAll();
    await page.getByText('restored, but lacks 1 object').waitFor();
    await goTo(visit, 'Backups');
    const result = visit.section('Jobs').getByText('Restore of copy failed: the backup is damaged');
    await result.waitFor();
    await visit.section('Jobs').getByText('Restored 0 versions').waitFor();
    await visit.section('Snapshots').getByText('damaged', { exact: true }).waitFor();
    await visit.review('jobs-damaged');

    await page.goto('/');
    await result.waitFor();
    await page.getByRole('button', { name: 'Dismiss' }).click();
    await page.reload();
    await page.getByRole('link', { name: 'Keep copy as it is' }).click();
    expect(await visit.section('Jobs').count()).toBe(0);
    await visit.confirm('Keep it');
    expect(await site.admin.listBuckets({ prefix: 'copy' })).not.toHaveProperty('0.incompleteRestore');
  });

  test('a second drain asks to accept its losses, and a result outlasts its page', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0', volumes: 3, replicas: 3 });
    const disks = join(site.directory, '..', 'disks');
    await mkdir(disks);
    await site.stop();
    await site.start({ allowedDirectories: [disks] });
    const [place] = (await site.admin.status()).volumes[0]?.domain.split('/') ?? [];
    for (const name of ['far1', 'far2'])
      await site.admin.addVolume({
        path: join(disks, name),
        domain: `${place}/far/r/n/${name}`,
        allowUnbalanced: true,
        force: true,
      });
    await site.admin.createBucket({ bucket: 'runs' });
    await site.client().putObject({ Bucket: 'runs', Key: 'weights', Body: randomBytes(200_000) });
    await using visit = await browser.open(site.admin, site.server.credentials, '/storage');
    await choose(visit, 'volume far1', 'Drain');
    await visit.confirm('Drain', 'far1');
    await goTo(visit, 'Overview');
    await visit.section('Jobs').getByText('Drain of far1 done').waitFor();
    await goTo(visit, 'Storage');
    await choose(visit, 'volume far2', 'Drain');
    await acceptLosses(visit, 'far2', 'would survive the loss of');
    await visit.confirm('Drain');
    await visit.section('Jobs').getByText('Drain of far2 done').waitFor();
    await visit.section('Jobs').getByText('Drain of far1 done').waitFor();
    await visit.review('jobs-storage');
  });

  test('a lost disk turns the card of the site yellow, and the problem leads to its replacement', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0', volumes: 3, replicas: 3 });
    await site.admin.createBucket({ bucket: 'runs' });
    for (const Key of 'abcdef') await site.client().putObject({ Bucket: 'runs', Key, Body: randomBytes(100_000) });
    await using visit = await browser.open(site.admin, site.server.credentials);
    const { page } = visit;
    const { path = '' } = (await site.admin.status()).volumes.find(({ name }) => name === 'v2') ?? {};
    await rm(path, { recursive: true });
    await expect
      .poll(async () => (await site.admin.status()).volumes.some(({ isLost }) => isLost), { timeout: 60_000 })
      .toBe(true);
    await page.reload();
    await visit.section('This site').getByText('2 of 3 volumes').waitFor();
    await visit.section('This site').getByText('Degraded').waitFor();
    await visit.review('jobs-lost-disk');
    await mkdir(path, { recursive: true });
    await page.getByRole('link', { name: 'Replace volume v2' }).first().click();
    await page.getByText('gets an unknown number of blocks').waitFor();
    await visit.confirm('Replace', 'v2');
    await page.getByText('Replace of v2 done').waitFor();
  });

  test('replaces the disk of another node, and does not call the disk of a stopped node empty', async () => {
    await using site = await startDevSite();
    const [first, , last] = site.nodes;
    await first.admin.createBucket({ bucket: 'runs' });
    for (const key of 'abcdef') await first.s3.put('runs', key, randomBytes(100_000));
    const diskOfLast = async () => (await first.admin.status()).volumes.find(({ node }) => node === last.name);
    const { path = '' } = (await diskOfLast()) ?? {};
    await using visit = await browser.open(first.admin, site.ready);
    const { page } = visit;
    await rm(path, { recursive: true });
    await mkdir(path);
    await page
      .getByRole('link', { name: `Use the new disk of node ${last.name}` })
      .first()
      .click();
    await visit.confirm('Replace', last.name);
    await page.getByText(`Replace of ${last.name} done`).waitFor();

    await last.kill();
    await visit.section(`Node ${last.name}`).getByText('down', { exact: true }).waitFor();
    await choose(visit, `volume ${(await diskOfLast())?.name}`, 'Retire');
    await page.getByText('restores an unknown number of blocks').waitFor();
  });
});
