/** The writes that were set aside, on the page Sites. */
import { describe, expect, test } from 'vitest';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';

describe.skipIf(noBrowser)(`unreplicated writes on the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows the command that copies them, and discards them', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const Bucket = 'runs';
    await east.client().createBucket({ Bucket });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
    await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await west.stop();
    for (const Key of ['both', 'lost']) await east.client().putObject({ Bucket, Key, Body: 'x' });
    await east.stop();
    await west.start();
    await west.admin.takeOverBucket({ bucket: Bucket, force: true });
    await west.client().putObject({ Bucket, Key: 'both', Body: 'newer' });
    await east.start();
    await Array.fromAsync(east.admin.rejoinBucket({ bucket: Bucket }));

    await using visit = await browser.open(east.admin, east.server.credentials, '/sites');
    const { page } = visit;
    const section = visit.section('Unreplicated writes');
    await section.getByText('copyset unreplicated s3://runs.unreplicated --copy-to s3://set-aside-').waitFor();
    await visit.review('sites-unreplicated');
    await section.getByRole('button', { name: 'Discard' }).click();
    await visit.confirm('Discard', 'runs.unreplicated');
    await page.getByText('Discarded 2 writes').waitFor();
    expect((await west.client().listObjectsV2({ Bucket })).KeyCount).toBe(1);
  });
});
