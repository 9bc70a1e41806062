import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { choose, markup, runShownCommand } from './pages.ts';

const denied = { $metadata: { httpStatusCode: 403 } };

describe.skipIf(noBrowser)(`roles and commands on the page Access${needsBrowser}`, () => {
  const browser = useBrowser();
  let site: TestSite;
  const open = (path = '/access') => browser.open(site.admin, site.server.credentials, path);

  beforeAll(async () => {
    site = await TestSite.start('a', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'runs' });
    await site.client().putObject({ Bucket: 'runs', Key: 'other', Body: 'text' });
  });
  afterAll(() => site[Symbol.asyncDispose]());

  test('shows a command that creates the same key, whatever its prefix is', async () => {
    await using visit = await open('/access?action=create-key');
    const { page } = visit;
    await page.getByLabel('Name', { exact: true }).fill('odd');
    await page.getByRole('radio', { name: 'one prefix' }).check();
    await page.getByLabel('Bucket', { exact: true }).fill('runs');
    await page.getByLabel('Prefix', { exact: true }).fill(`${markup}*/`);
    await visit.review('access-create');
    const client = site.client(JSON.parse(await runShownCommand(visit, site.directory)));
    await client.putObject({ Bucket: 'runs', Key: `${markup}*/x`, Body: 'x' });
    await expect(client.putObject({ Bucket: 'runs', Key: `${markup}a/x`, Body: 'x' })).rejects.toMatchObject(denied);
    await page.getByRole('button', { name: `Read and write s3://runs/${markup}*/` }).click();
    await page.getByRole('dialog').getByText('onerror').waitFor();
  });

  test('creates a role, changes it with the shown command, and deletes it', async () => {
    await using visit = await open('/access?action=create-role');
    const { page } = visit;
    await page.getByLabel('Name', { exact: true }).fill('researchers');
    await page.getByLabel('Bucket', { exact: true }).fill('runs');
    await page.getByLabel('Groups').fill(`${markup}\ncn=ml,dc=example`);
    await page.getByLabel('Subjects').fill('system:serviceaccount:ml:*');
    await page.getByLabel('Issuer').fill('https://login.example.com');
    await page.getByLabel('Audiences').fill('copyset');
    await visit.review('access-role');
    await visit.confirm('Create');
    await visit.section('Roles').getByText(`group ${markup}`).waitFor();
    await visit.review('access');
    await choose(visit, 'role researchers', 'Change');
    await page.getByLabel('Subjects').fill('');
    await runShownCommand(visit, site.directory);
    expect(await site.admin.listRoles({})).toMatchObject([{ groups: [markup, 'cn=ml,dc=example'], subjects: [] }]);
    await choose(visit, 'role researchers', 'Delete');
    await visit.confirm('Delete', 'researchers');
    expect(await site.admin.listRoles({})).toEqual([]);
  });
});
