import { describe, expect, test } from 'vitest';
import { addFleet } from '../../support/fleet-caller.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { TestEdge } from '../../support/test-edge.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

describe.skipIf(noBrowser)(`edges on the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows the members of a fleet, beginning with those that need attention', async () => {
    await using site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    await using fleet = await addFleet(site);
    await using visit = await browser.open(site.admin, site.server.credentials, '/sites');
    const syncAll = async () => {
      for (let at = 1; at <= 17; at++) await fleet.sync(`gpu${at}`, { unreachable: at === 2 ? ['gpu9'] : [] });
    };
    await syncAll();
    await visit.page.reload();
    await visit.page.getByRole('button', { name: 'Show all 17 members' }).click();
    const rows = visit.page.getByRole('table', { name: 'Members of gpu' }).getByRole('row');
    await expect.poll(() => rows.count()).toBe(18);
    // The members must keep calling, because they count as silent after 30 seconds.
    const firstRow = () => syncAll().then(() => rows.nth(1).textContent());
    await expect.poll(firstRow, { timeout: 60_000, interval: 1_000 }).toMatch(/gpu9.*skipped.*of 100/);
  });

  test('shows an edge, and removes it', async () => {
    await using site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'models' });
    await using edge = await TestEdge.start(site.admin, 'paris', ['models']);
    await site.client().putObject({ Bucket: 'models', Key: 'llama/weights', Body: 'weights' });
    await Array.fromAsync(
      site.admin.warmEdgeFromSite({ name: 'paris', bucket: 'models', prefix: 'llama', action: 'pin' }),
    );
    await using visit = await browser.open(site.admin, site.server.credentials, '/sites');
    await visit.page.getByRole('row', { name: /models\/llama.*paris.*loaded.*7 B of 7 B/ }).waitFor();
    const row = visit.page.getByRole('row', { name: /paris.*models.*connected.*of 64/ });
    await row.getByRole('button', { name: 'Remove' }).click();
    await visit.page.getByRole('dialog').getByRole('textbox').fill('paris');
    await visit.confirm('Remove');
    await expect.poll(() => edge.status.state).toBe('removed');
  });
});
