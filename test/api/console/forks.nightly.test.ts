import { describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { markup } from './pages.ts';

describe.skipIf(noBrowser)(`forks in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows where a fork came from, and names its checkpoints before it is deleted', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0' });
    const [s3, dir] = [site.client(), ['--dir', site.directory]];
    await s3.createBucket({ Bucket: 'data' });
    for (const Key of [`${markup}/sample`, 'run/step-1/model']) await s3.putObject({ Bucket: 'data', Key, Body: Key });
    await runCommand(['bucket', 'fork', `s3://data/${markup}/`, 'frozen', '--read-only', ...dir]);
    await runCommand(['checkpoint', 'commit', 's3://data/run/step-1/', '--step', '1', '--data', 's3://frozen', ...dir]);
    await using visit = await browser.open(site.admin, site.server.credentials, '/objects');
    const { page } = visit;
    await page.getByText(`read-only fork of s3://data/${markup}/`).waitFor();
    await visit.review('fork-list');

    await page.goto('/buckets/frozen/settings');
    await visit.section('Fork').getByText('Its moment is').waitFor();
    await visit.review('fork-settings');
    await visit.section('Delete bucket').getByRole('button', { name: 'Delete' }).click();
    await page.getByLabel('to confirm').fill('frozen');
    await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
    await page.getByText('s3://data/run/step-1/').waitFor();
    await page.getByLabel('I accept this').check();
    await visit.confirm('Delete');
    await page.getByRole('link', { name: 'data' }).waitFor();
    expect((await site.admin.listBuckets({})).map(({ name }) => name)).toEqual(['data']);
  });
});
