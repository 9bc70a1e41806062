import { randomBytes } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { startDevSite } from '../../support/dev-site.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { choose } from './pages.ts';

describe.skipIf(noBrowser)(`the page Storage in a site of nodes${needsBrowser}`, () => {
  const browser = useBrowser();
  const objects = Array.from(
    { length: 12 },
    (_, at) => [`object-${at}`, randomBytes(100_000).toString('hex')] as const,
  );

  test('drains a node after showing the estimate, and shows the job after a reload', async () => {
    await using site = await startDevSite('--nodes', '4', '--repair-rate', '64KiB');
    const [first, , , last = first] = site.nodes;
    await first.admin.createBucket({ bucket: 'runs' });
    for (const [key, text] of objects) await first.s3.put('runs', key, Buffer.from(text));
    await using visit = await browser.open(first.admin, site.ready, '/storage');
    const { page } = visit;

    await choose(visit, `node ${last.name}`, 'Drain');
    await page.getByText(/will be copied to|No data has to move/).waitFor();
    await visit.review('storage-drain');
    await visit.confirm('Drain', last.name);
    await page.reload();
    await visit
      .section('Jobs')
      .getByRole('progressbar', { name: `Drain of ${last.name}` })
      .waitFor();
    await visit.review('storage-nodes');
    await page.getByText('The node is empty').waitFor();
    await last.kill();
    await visit.section(`Node ${last.name}`).getByText('down', { exact: true }).waitFor();
    await visit.review('storage-node-down');
    await choose(visit, `node ${last.name}`, 'Forget');
    await visit.confirm('Forget', last.name);
    await page.getByText(`Forget of ${last.name} done`).waitFor();
    for (const [key, text] of objects) expect(String((await first.s3.get('runs', key))?.body)).toBe(text);
  });
});
