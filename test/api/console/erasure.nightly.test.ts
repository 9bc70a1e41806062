import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { shownCommand } from './pages.ts';

describe.skipIf(noBrowser)(`erasure coding in the console${needsBrowser}`, () => {
  const browser = useBrowser();

  test('creates a coded bucket, shows its fragments and its class, and converts it', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0', volumes: 6 });
    await site.admin.createBucket({ bucket: 'plain' });
    await using visit = await browser.open(site.admin, site.server.credentials, '/objects');
    const { page } = visit;
    const select = (value: string) => page.getByRole('combobox', { name: 'erasure code' }).selectOption(value);

    await page.getByRole('button', { name: 'Create bucket' }).click();
    await page.getByLabel('Name').fill('coded');
    await select('4+2');
    expect(await shownCommand(visit)).toBe('copyset bucket create coded --erasure 4+2');
    await visit.review('erasure-create');
    await visit.confirm('Create');
    await page.getByText('4+2 fragments').waitFor();

    await site.client().putObject({ Bucket: 'coded', Key: 'weights', Body: randomBytes(20_000_000) });
    await page.reload();
    await page.getByRole('link', { name: 'weights' }).first().click();
    await visit.section('Fragments').getByText('3 blocks in 4+2 fragments').waitFor();
    await page.getByRole('button', { name: 'Verify' }).click();
    await page.getByText('Every fragment in this site').waitFor();
    await visit.review('erasure-object');

    await page.goto('/buckets/coded/settings');
    await page.getByText('Any 4 fragments restore a block').waitFor();
    await visit.section('Copies').getByRole('button', { name: 'Change' }).click();
    await select('3+3');
    await visit.confirm('Apply');
    await page.getByText('Move of coded done').waitFor();
    await visit.review('erasure-settings');

    await rm(join(site.directory, 'volumes', 'v6'), { recursive: true });
    await page.goto('/storage');
    await visit
      .section('Copies and erasure codes')
      .getByRole('row', { name: /^3\+3 coded 2.00 .* [12] disk/ })
      .waitFor();
    await visit.review('erasure-storage');
  });
});
