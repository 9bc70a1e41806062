/** The section about foreign targets on the page Sites. */
import { describe, expect, test } from 'vitest';
import { caughtUp } from '../../features/targets/support.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

describe.skipIf(noBrowser)(`the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows a target with its problems', async () => {
    await using site = await TestSite.start('a', { volumes: 1, adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'photos' });
    await site.client().putObject({ Bucket: 'photos', Key: 'a//b', Body: 'data' });
    await site.admin.addTarget({ name: 'nas', bucket: 'photos', url: `${site.directory}-copy` });
    await caughtUp(site.admin, 'nas', { uncopiedObjects: 1 });
    await using visit = await browser.open(site.admin, site.server.credentials, '/sites');
    const text = await visit.section('Targets').textContent();
    expect(text).toMatch(/nas[\s\S]*s3:\/\/photos[\s\S]*no complete copy yet[\s\S]*1 object cannot be copied/);
    await visit.review('sites-targets');
  });
});
