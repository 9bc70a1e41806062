import { describe, expect, test } from 'vitest';
import { TestSite } from '../../support/joined-sites.ts';
import { TestEdge } from '../../support/test-edge.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

describe.skipIf(noBrowser)(`edges on the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows an edge, and removes it', async () => {
    await using site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'models' });
    await using edge = await TestEdge.start(site.admin, 'paris', ['models']);
    await using visit = await browser.open(site.admin, site.server.credentials, '/sites');
    const row = visit.page.getByRole('row', { name: /paris.*models.*connected.*of 64/ });
    await row.getByRole('button', { name: 'Remove' }).click();
    await visit.page.getByRole('dialog').getByRole('textbox').fill('paris');
    await visit.confirm('Remove');
    await expect.poll(() => edge.status.state).toBe('removed');
  });
});
