import { describe, expect, test } from 'vitest';
import { startJoinedSites } from '../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { expectLimits, shownCommand, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows the links, and forces a failover after its dry run', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0' });
    const { east, west } = sites;
    await east.client().createBucket({ Bucket: 'runs' });
    await east.client().putObject({ Bucket: 'runs', Key: 'first', Body: 'one' });
    await east.admin.replicateBucket({ bucket: 'runs', sites: ['west'] });
    await expectLimits(browser, east.admin, '/sites?action=stop:runs', 'east → west');
    await using visit = await browser.open(west.admin, west.server.credentials, '/sites');
    const { page } = visit;
    await page.getByRole('img', { name: 'From east to west: 1 bucket, in sync, safe up to' }).waitFor();
    await east.stop();
    const picture = page.getByRole('img', { name: 'Site east is unreachable' });
    expect(await picture.getAttribute('aria-label')).toContain('1 bucket, unreachable');
    await visit.review('sites-two');

    await page.getByRole('button', { name: 'Fail over' }).click();
    await page.getByText('Safe: everything that site east acknowledged before').waitFor();
    expect(await shownCommand(visit)).toBe('copyset failover runs --force');
    await page.getByLabel('I accept this').check();
    await visit.confirm('Force the failover', 'runs');
    await page.getByRole('dialog', { name: 'The failover is done' }).waitFor();
    await west.client().putObject({ Bucket: 'runs', Key: 'second', Body: 'two' });
    expect(await textOf(west.client(), 'runs', 'second')).toBe('two');
    expect(await textOf(west.client(), 'runs', 'first')).toBe('one');
  });
});
