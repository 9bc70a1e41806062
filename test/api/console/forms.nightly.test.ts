/** What all forms and pages share: double clicks, lost requests, other administrators, and careless input. */
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { policy } from '../admin/remote-store.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from './browser.ts';
import { choose } from './pages.ts';

const denied = { $metadata: { httpStatusCode: 403 } };

/** Drops the first requests whose address matches. */
function lose(page: Page, url: RegExp, times: number): Promise<unknown> {
  return page.route(url, (route) => route.abort(), { times });
}

describe.skipIf(noBrowser)(`forms${needsBrowser}`, () => {
  const browser = useBrowser();
  let site: TestSite;
  const open = (path: string) => browser.open(site.admin, site.server.credentials, path);
  const keysNamed = async (name: string) => (await site.admin.listKeys()).filter((key) => key.name === name);

  beforeAll(async () => {
    site = await TestSite.start('a', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'models' });
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test('a double click creates one key', async () => {
    await using visit = await open('/access?action=create-key');
    const { page } = visit;
    await page.getByLabel('Name', { exact: true }).fill('twice');
    await page.getByRole('radio', { name: 'Watch the store' }).check();
    let calls = 0;
    await page.route('/v1/createKey', (route) => {
      calls += 1;
      return route.continue();
    });
    // Both clicks arrive before the page is drawn again, as on a busy machine.
    await page.evaluate(`for (const _ of [1, 2]) document.querySelector('button[type=submit]').click()`);
    await page.getByText('Store the secret now').waitFor();
    expect([calls, (await keysNamed('twice')).length]).toEqual([1, 1]);
  });

  test('lost requests are repeated, so that the menu and the buttons appear', async () => {
    await using visit = await open('/');
    const { page } = visit;
    await page.goto('about:blank');
    for (const url of [/\/session$/, /permissions$/, /versioning/, /listBuckets$/]) await lose(page, url, 2);
    await page.goto('/buckets/models/settings');
    await page.getByRole('link', { name: 'Access' }).waitFor();
    await visit.section('Versioning').getByRole('button', { name: 'Turn on' }).waitFor();
    await visit.section('Quota').getByRole('button', { name: 'Change' }).waitFor();
    expect(await page.getByRole('alert').count()).toBe(0);
    await visit.review('settings');
  });

  test('an answer that breaks off, and a value that is too large, are explained in words', async () => {
    await using visit = await open('/buckets/models/settings');
    const { page } = visit;
    await visit.section('Quota').getByRole('button', { name: 'Change' }).click();
    await page.getByLabel('Limit', { exact: true }).fill('99999999999');
    await page.getByText('Enter less than 8 PiB').waitFor();
    await page.getByLabel('Limit', { exact: true }).fill('5');
    await page.route('/v1/setQuota', (route) => route.fulfill({ contentType: 'application/json', body: '{"na' }));
    await page.getByRole('button', { name: 'Save' }).click();
    expect(await page.getByRole('alert').textContent()).toMatch(/^The browser could not finish this/);
  });

  test('a change of a second administrator is not overwritten', async () => {
    const watching = policy({ Action: 'admin:ReadOnly' });
    await site.admin.createKey({ name: 'shared', policy: watching });
    await site.admin.createRole({ name: 'shared', policy: watching });
    const colleague = await site.admin.createKey({ name: 'bob', policy: policy({ Action: ['admin:*', 's3:*'] }) });
    await using mine = await open('/access');
    await using theirs = await browser.open(site.admin, colleague, '/access');
    const race = async (edit: (visit: Visit, value: string) => Promise<void>) => {
      await edit(mine, '11');
      await edit(theirs, '22');
      await theirs.confirm('Save');
      await mine.page.getByRole('button', { name: 'Save' }).click();
      await mine.page.getByRole('alert').getByText('changed elsewhere').waitFor();
      await mine.page.getByRole('button', { name: 'Cancel' }).click();
    };
    const field = (row: string, action: string, label: string) => async (visit: Visit, value: string) => {
      await choose(visit, row, action);
      await visit.page.getByLabel(label).fill(label === 'Policy as JSON' ? policyFor(value) : value);
    };
    const policyFor = (bucket: string) => policy({ Action: 's3:*', Resource: `arn:aws:s3:::${bucket}` });
    await race(field('key shared', 'Change the policy', 'Policy as JSON'));
    await race(field('key shared', 'Change the limits', 'Requests/s'));
    await race(field('role shared', 'Change', 'Policy as JSON'));
    expect(await keysNamed('shared')).toMatchObject([{ policy: policyFor('22'), limits: { requests: 22 } }]);
    expect(await site.admin.listRoles({})).toMatchObject([{ policy: policyFor('22') }]);

    for (const { page } of [mine, theirs]) await page.goto('/buckets/models/settings');
    await race(async (visit, value) => {
      await visit.section('Quota').getByRole('button', { name: 'Change' }).click();
      await visit.page.getByLabel('Limit', { exact: true }).fill(value);
    });
    expect(await site.admin.listBuckets({})).toMatchObject([{ quotaBytes: 22 * 2 ** 30 }]);
  });

  test('the bucket and the prefix of a key are understood, or explained', async () => {
    await using visit = await open('/access?action=create-key');
    const { page } = visit;
    const bucket = page.getByLabel('Bucket', { exact: true });
    await page.getByLabel('Name', { exact: true }).fill('team-a');
    await bucket.fill('s3://models/team-a');
    await page.getByText('Enter only models here').waitFor();
    expect(await page.getByRole('button', { name: 'Create', exact: true }).isDisabled()).toBe(true);
    await page.getByRole('radio', { name: 'one prefix' }).check();
    await page.getByLabel('Prefix', { exact: true }).fill('team-a');
    await bucket.fill('model');
    await page.getByText('This site has no bucket model.').waitFor();
    await visit.review('access-explained');
    await bucket.fill('s3://models/');
    await visit.confirm('Create');
    await page.getByText('Store the secret now').waitFor();
    const [accessKeyId = '', secretAccessKey = ''] = await page.getByRole('dialog').locator('code').allInnerTexts();
    const put = (Key: string) => site.client({ accessKeyId, secretAccessKey }).putObject({ Bucket: 'models', Key });
    await put('team-a/x');
    await expect(put('team-alpha/x')).rejects.toMatchObject(denied);
  });

  test('a tab names its site, and replicating to an independent copy asks to accept the loss', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const bucket = 'runs';
    await east.client().createBucket({ Bucket: bucket });
    await east.admin.replicateBucket({ bucket, sites: ['east', 'west'] });
    await expect.poll(() => west.admin.listBuckets({}), { timeout: 30_000 }).toMatchObject([{ name: bucket }]);
    await west.admin.stopReplicating({ bucket, force: true });
    await west.client().putObject({ Bucket: bucket, Key: 'only-here', Body: 'text' });
    await using visit = await browser.open(east.admin, east.server.credentials, '/buckets/runs/settings');
    const { page } = visit;
    await visit.section('Replication').getByRole('button', { name: 'Change' }).click();
    expect(await page.title()).toBe('east · Bucket settings · Copyset');
    await page.getByRole('button', { name: 'Apply' }).click();
    expect(await page.getByRole('alert').textContent()).not.toContain('--force');
    await page.getByLabel('I accept this').check();
    await visit.confirm('Apply');
    expect(await east.admin.listBuckets({})).toMatchObject([{ sites: ['east', 'west'] }]);
  });
});
