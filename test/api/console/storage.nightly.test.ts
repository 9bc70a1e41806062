import { randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { choose, expectLimits, markup, runShownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Storage${needsBrowser}`, () => {
  const browser = useBrowser();
  const objects = Array.from(
    { length: 12 },
    (_, at) => [`object-${at}`, randomBytes(100_000).toString('hex')] as const,
  );

  test('adds, drains, forgets, replaces and scrubs the volumes of one machine', async () => {
    await using site = await TestSite.start('a', { adminListen: '127.0.0.1:0', volumes: 3, replicas: 2 });
    const disks = join(site.directory, '..', 'disks');
    await mkdir(disks);
    await site.stop();
    await site.start({ allowedDirectories: [disks] });
    await site.client().createBucket({ Bucket: 'runs' });
    for (const [Key, Body] of objects) await site.client().putObject({ Bucket: 'runs', Key, Body });
    await using visit = await browser.open(site.admin, site.server.credentials, '/storage');
    const { page } = visit;
    const jobs = visit.section('Jobs');

    await page.getByRole('button', { name: 'Add a volume' }).click();
    await page.getByLabel('Directory or URL').fill(join(disks, markup));
    await visit.confirm('Add');
    await page.getByText('is on the same file system').waitFor();
    await page.getByRole('button', { name: 'Done' }).click();
    await visit.section('Volumes').getByText(markup).waitFor();

    await choose(visit, 'volume v1', 'Drain');
    await visit.confirm('Drain', 'v1');
    await jobs.getByText('Drain of v1 done').waitFor();
    await page.getByText('drained', { exact: true }).waitFor();
    await visit.review('storage');
    await choose(visit, 'volume v1', 'Forget');
    await runShownCommand(visit, site.directory);
    await choose(visit, 'volume v2', 'Replace');
    await page.getByLabel('Directory on the new disk').fill(join(disks, 'new'));
    await visit.confirm('Replace', 'v2');
    await jobs.getByText(/Replace of .* done/).waitFor();
    await page.getByRole('button', { name: 'Scrub' }).click();
    await visit.confirm('Start the scrub');
    await jobs.getByText('Scrub done').waitFor();

    const names = (await site.admin.status()).volumes.map(({ name }) => name);
    expect(names.filter((name) => /^(v\d|new)$/.test(name)).toSorted()).toEqual(['new', 'v3']);
    for (const [key, text] of objects) expect(await textOf(site.client(), 'runs', key)).toBe(text);
    await expectLimits(browser, site.admin, '/storage?action=scrub', 'v3');
  });
});
