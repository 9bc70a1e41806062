/** The section on verification of the page Sites, in a real browser. */
import { test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

const browser = useBrowser();

test.skipIf(noBrowser)(`the button verifies the sites and shows the result${needsBrowser}`, async () => {
  await using sites = await startJoinedSites(['a', 'b'], { adminListen: '127.0.0.1:0' });
  const { a } = sites;
  await a.client().createBucket({ Bucket: 'runs' });
  await a.admin.replicateBucket({ bucket: 'runs', sites: ['b'] });
  await using visit = await browser.open(a.admin, a.server.credentials, '/sites');
  const section = visit.section('Verification');
  await section.getByText('not verified yet').waitFor();
  await section.getByRole('button', { name: 'Verify' }).click();
  await visit.confirm('Start');
  await visit.page.getByRole('dialog').getByText('s3://runs, a and b: equal').waitFor();
  await visit.review('verification');
  await visit.page.keyboard.press('Escape');
  await section.getByText('equal', { exact: true }).waitFor();
});
