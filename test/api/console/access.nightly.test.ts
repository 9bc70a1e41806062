import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { choose, expectLimits, runShownCommand, textOf } from './pages.ts';

const denied = { $metadata: { httpStatusCode: 403 } };

describe.skipIf(noBrowser)(`the page Access${needsBrowser}`, () => {
  const browser = useBrowser();
  let site: TestSite;
  const open = (path = '/access') => browser.open(site.admin, site.server.credentials, path);

  beforeAll(async () => {
    site = await TestSite.start('a', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'runs' });
    await site.client().putObject({ Bucket: 'runs', Key: 'other', Body: 'text' });
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test('creates a key for one prefix, changes its policy, disables it and deletes it', async () => {
    await using visit = await open();
    const { page } = visit;
    await page.getByText('There is only the root key').waitFor();
    await page.getByRole('button', { name: 'Create a key' }).click();
    await page.getByLabel('Name', { exact: true }).fill('trainer');
    await page.getByRole('radio', { name: 'one prefix' }).check();
    await page.getByLabel('Bucket', { exact: true }).fill('runs');
    await page.getByLabel('Prefix', { exact: true }).fill('team-a/');
    await visit.confirm('Create');
    await page.getByText('Store the secret now').waitFor();
    const [accessKeyId = '', secretAccessKey = ''] = await page.getByRole('dialog').locator('code').allInnerTexts();
    await page.getByRole('button', { name: 'Done' }).click();
    expect(await page.content()).not.toContain(secretAccessKey);
    expect(await page.locator(':focus').textContent()).toBe('Create a key');

    const client = site.client({ accessKeyId, secretAccessKey });
    await client.putObject({ Bucket: 'runs', Key: 'team-a/x', Body: 'x' });
    expect(await client.listObjectsV2({ Bucket: 'runs', Prefix: 'team-a/' })).toMatchObject({ KeyCount: 1 });
    await expect(client.listObjectsV2({ Bucket: 'runs' })).rejects.toMatchObject(denied);
    await expect(textOf(client, 'runs', 'other')).rejects.toMatchObject(denied);

    await page.getByText('Read and write s3://runs/team-a/').waitFor();
    await visit.review('access-keys');
    await choose(visit, 'key trainer', 'Change the policy');
    await page.getByRole('radio', { name: 'Read a bucket' }).check();
    await visit.confirm('Save');
    expect(await textOf(client, 'runs', 'other')).toBe('text');
    await expect(client.putObject({ Bucket: 'runs', Key: 'team-a/x', Body: 'x' })).rejects.toMatchObject(denied);

    await page.getByRole('button', { name: 'Actions for key trainer' }).press('Enter');
    await page.getByRole('menuitem', { name: 'Change the policy' }).press('ArrowDown');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Disable' }).press('Enter');
    await page.getByText('disabled', { exact: true }).waitFor();
    await expect(textOf(client, 'runs', 'other')).rejects.toMatchObject(denied);
    expect(await page.locator(':focus').getAttribute('aria-label')).toBe('Actions for key trainer');

    await choose(visit, 'key trainer', 'Delete');
    expect(await page.getByRole('button', { name: 'Delete' }).isDisabled()).toBe(true);
    await visit.confirm('Delete', 'trainer');
    expect(await site.admin.listKeys()).toEqual([]);
  });

  test('names the site that may still honor a deleted key', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
    await east.admin.createKey({ name: 'laptop', policy: JSON.stringify({ Version: '2012-10-17', Statement }) });
    await west.stop();
    await using visit = await browser.open(east.admin, east.server.credentials, '/access');
    const { page } = visit;
    await choose(visit, 'key laptop', 'Delete');
    await page.getByLabel('to confirm').fill('laptop');
    await page.getByRole('button', { name: 'Delete' }).click();
    const result = page.getByRole('dialog', { name: 'Not all sites have confirmed this' });
    await result.getByText('site west may still honor').waitFor({ timeout: 30_000 });
    expect(await east.admin.listKeys()).toEqual([]);
  });

  test('shows the usage of a team, and changes only the limits that were edited', async () => {
    const Statement = [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }];
    const policy = JSON.stringify({ Version: '2012-10-17', Statement });
    const key = await site.admin.createKey({ name: 'vision', policy, maxRequests: 50, maxReadBytes: 5_000_001 });
    const limits = async () => (await site.admin.listKeys()).find(({ name }) => name === 'vision')?.limits;
    await site.admin.createRole({ name: 'pods', policy });
    await using visit = await open();
    const { page } = visit;
    await site.client(key).putObject({ Bucket: 'runs', Key: 'frames', Body: Buffer.alloc(300 * 1024) });
    await page.getByRole('row', { name: /^user:vision .*50.* 1 0 B 300 KiB/ }).waitFor();

    await choose(visit, 'team user:vision', 'Change the limits');
    await page.getByLabel('Writes in MiB/s').fill('1.5');
    await page.getByLabel('Requests/s').fill('0');
    expect(await page.getByRole('button', { name: 'Save' }).isDisabled()).toBe(true);
    await page.getByLabel('Requests/s').fill('');
    await runShownCommand(visit, site.directory);
    expect(await limits()).toEqual({ readBytes: 5_000_001, writeBytes: 1_572_864 });

    await page.reload();
    for (const row of ['key vision', 'role pods']) {
      await choose(visit, row, 'Change the limits');
      await page.getByLabel('Writes in MiB/s').fill('20');
      await visit.confirm('Save');
    }
    expect(await limits()).toEqual({ readBytes: 5_000_001, writeBytes: 20_971_520 });
    expect(await site.admin.listRoles({})).toMatchObject([{ limits: { writeBytes: 20_971_520 } }]);
  });

  test('shows a read-only key no action, and a key for one prefix nothing', async () => {
    await expectLimits(browser, site.admin, '/access?action=create-key', 'watcher');
  });
});
