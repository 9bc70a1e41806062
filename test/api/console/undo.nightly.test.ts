/**
 * The section of the page Sites that undoes deletes. test/features/sites/undo.nightly.test.ts tests the undo itself.
 */
import { describe, expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { startLocalPair } from '../../features/sites/protected-pair.ts';
import { startJoinedSites } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { shownCommand } from './pages.ts';

describe.skipIf(noBrowser)(`the undo on the page Sites${needsBrowser}`, () => {
  const browser = useBrowser();

  test('shows a mass deletion, and undoes it', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const [s3, Bucket] = [east.client(), 'runs'];
    await s3.createBucket({ Bucket });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
    const Objects = Array.from({ length: 100 }, (_, at) => ({ Key: `data/${at}` }));
    await mapBounded(Objects, 16, ({ Key }) => s3.putObject({ Bucket, Key, Body: 'x' }));
    await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await s3.deleteObjects({ Bucket, Delete: { Objects } });

    await using visit = await browser.open(west.admin, west.server.credentials, '/sites');
    const { page } = visit;
    const section = visit.section('Undo deletes');
    await section.getByText('100 of 100 objects').waitFor();
    await visit.review('sites-undo');
    await section.getByRole('button', { name: 'Undo' }).click();
    expect(await page.getByLabel('Prefix').inputValue()).toBe('data/');
    await page.getByRole('button', { name: 'Dry run' }).click();
    await page.getByText('Would restore 100 versions').waitFor();
    await visit.review('sites-undo-dialog');
    await visit.confirm('Undo');
    await page.getByText('Restored 100 versions (100 B).').waitFor();
    expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(100);
    await page.getByRole('button', { name: 'Done' }).click();

    await s3.deleteObjects({ Bucket, Delete: { Objects } });
    await section.getByRole('button', { name: 'Accept' }).click();
    await visit.confirm('Accept');
    await section.getByText('none').waitFor();
  });

  test('opens by a link in both sites, and repeats its dry run when the home is lost', async () => {
    await using sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    const { east, west } = sites;
    const [s3, Bucket] = [east.client(), 'runs'];
    await s3.createBucket({ Bucket });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
    const Objects = [{ Key: 'a & b/1' }, { Key: 'other/1' }];
    for (const { Key } of Objects) await s3.putObject({ Bucket, Key, Body: 'x' });
    await expect.poll(async () => (await east.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await s3.deleteObjects({ Bucket, Delete: { Objects } });

    const link = `/sites?${new URLSearchParams({ action: 'undo:runs', prefix: 'a & b/' }).toString()}`;
    await using atHome = await browser.open(east.admin, east.server.credentials, link);
    await atHome.page.getByText('is kept by site west').waitFor();
    await atHome.review('sites-undo-elsewhere');
    await using visit = await browser.open(west.admin, west.server.credentials, await shownCommand(atHome));
    const { page } = visit;
    expect(await page.getByLabel('Prefix').inputValue()).toBe('a & b/');
    await page.getByRole('button', { name: 'Dry run' }).click();
    await page.getByText('Would restore 1 version').waitFor();
    await east.stop();
    const warning = page.getByRole('dialog').getByText('needs site east');
    await warning.waitFor();
    expect(await warning.textContent()).toContain('force a failover here');
    await east.start();
    await warning.waitFor({ state: 'detached' });
    await page.getByText('Would restore 1 version').waitFor();
    await visit.confirm('Undo');
    await page.getByText('Restored 1 version').waitFor();
    expect(new URL(page.url()).search).toBe('');
    expect((await east.client().listObjectsV2({ Bucket })).Contents).toMatchObject([{ Key: 'a & b/1' }]);
  });

  test.skipIf(whyNoEtcd())('shows a deleted bucket, and brings it back', async () => {
    await using pair = await startLocalPair({ volumes: 1 });
    const { east, west } = pair;
    const [s3, Bucket] = [east.client(), 'runs'];
    await s3.createBucket({ Bucket });
    const Objects = Array.from({ length: 20 }, (_, at) => ({ Key: `data/${at}` }));
    await mapBounded(Objects, 16, ({ Key }) => s3.putObject({ Bucket, Key, Body: 'x' }));
    await s3.deleteObjects({ Bucket, Delete: { Objects } });
    await s3.deleteBucket({ Bucket });

    await using visit = await browser.open(west.admin, west.server.credentials, '/sites');
    const section = visit.section('Deleted buckets');
    await section.getByText('20 versions').waitFor();
    await visit.review('sites-deleted-buckets');
    await section.getByRole('button', { name: 'Bring back' }).click();
    await visit.review('sites-bring-back-dialog');
    // The answer waits until the page has seen that the bucket exists again, which must not close the dialog.
    await visit.page.route(/undoDeletes/, async (route) => {
      const response = await route.fetch();
      await visit.page.getByText('When another site deletes a version').waitFor();
      await route.fulfill({ response });
    });
    await visit.confirm('Undo');
    await visit.page.getByText('Brought back bucket runs. Restored 20 versions').waitFor();
    expect((await s3.listObjectsV2({ Bucket })).KeyCount).toBe(20);
    await section.waitFor({ state: 'detached' });
  });
});
