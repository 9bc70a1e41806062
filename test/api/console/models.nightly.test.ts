import { randomBytes } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { describe, expect, test } from 'vitest';
import { folderOf, repositoryKey, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { lines, manyFiles, Uploader } from '../../features/hub/uploader.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { needsBrowser, noBrowser, useBrowser } from './browser.ts';
import { markup, textOf } from './pages.ts';

describe.skipIf(noBrowser)(`the page Models${needsBrowser}`, () => {
  const browser = useBrowser();

  test('leads from an empty store to a revision, and shows a key only what it may read', async () => {
    await using site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    const [s3, Bucket] = [site.client(), 'hub'];
    await using visit = await browser.open(site.admin, site.server.credentials, '/models');
    const { page } = visit;
    await page.getByText('copyset mb s3://hub').waitFor();
    if (process.env.CONSOLE_SCREENSHOTS) await visit.review('models-empty');

    await s3.createBucket({ Bucket });
    const hub = new Uploader(`${site.server.endpoint}/_hf/hub`, site.server.credentials);
    const weights = lines.file('weights.bin', randomBytes(2 ** 19).toString('hex'));
    await hub.create();
    await hub.commit([weights, lines.file('config.json', '1'), lines.file('notes', '')], { summary: markup });
    const changes = [lines.file('config.json', '2'), lines.file('README.md', markup), lines.deletedFile('notes')];
    const { commitOid } = (await hub.commit(changes, { summary: 'Add a card' })).body;
    await hub.create({ organization: 'other', name: 'texts', type: 'dataset', private: true });

    await page.reload();
    await page.getByRole('row', { name: /other\/texts.*data set.*private/ }).waitFor();
    await visit.section('Space').getByText('saves 49 %').waitFor();
    await visit.review('models');
    await page.getByLabel('Search the repositories').fill('TEAM');
    expect(await visit.section('Repositories').getByRole('row').count()).toBe(2);
    await visit
      .section('Namespaces')
      .getByRole('row', { name: /team.*local/ })
      .waitFor();
    await page.getByRole('link', { name: 'team/model' }).click();
    await visit.section('Files').getByText('1 added, 1 changed, 1 removed').waitFor();
    expect(await visit.section('Files').getByRole('row').last().textContent()).toContain('weights.bin');
    await visit.section('History').getByRole('link', { name: markup }).waitFor();
    await visit
      .section('Use this revision')
      .getByText(`snapshot_download("team/model", revision="${commitOid}")`)
      .waitFor();
    const [download] = await Promise.all([
      page.waitForEvent('download'),
      page.getByLabel('Download README.md').click(),
    ]);
    expect(await text(await download.createReadStream())).toBe(markup);
    await visit.review('models-revision');

    // The repository becomes what a mirror is before a client has asked for the weights.
    const place = { type: 'models', id: 'team/model', isPrivate: false } as const;
    const document = JSON.parse((await textOf(s3, Bucket, repositoryKey(place))) ?? '') as object;
    const Body = JSON.stringify({ ...document, upstream: 'https://hub.example' });
    await s3.putObject({ Bucket, Key: repositoryKey(place), Body });
    await s3.deleteObject({ Bucket, Key: `${revisionPrefix(place, commitOid)}weights.bin` });
    const Statement = [
      { Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::hub/models/team/*' },
      {
        Effect: 'Allow',
        Action: 's3:ListBucket',
        Resource: 'arn:aws:s3:::hub',
        Condition: { StringLike: { 's3:prefix': 'models/team/*' } },
      },
    ];
    const key = await site.admin.createKey({
      name: 'team',
      policy: JSON.stringify({ Version: '2012-10-17', Statement }),
    });
    await using narrow = await browser.open(site.admin, key, '/models');
    await narrow.page.getByRole('row', { name: /team\/model.*mirror/ }).waitFor();
    expect(await narrow.page.getByRole('row').count()).toBe(2);
    await narrow.page.getByRole('link', { name: 'team/model' }).click();
    await narrow.page.getByRole('row', { name: /weights\.bin.*not fetched/ }).waitFor();
    await narrow.page.getByText(`copyset hub pull team/model@${commitOid}`).waitFor();
    if (process.env.CONSOLE_SCREENSHOTS) await narrow.review('models-mirror');
  });

  test('shows a large revision before and after its prefix is filled', async () => {
    await using site = await TestSite.start('main', { adminListen: '127.0.0.1:0' });
    await site.client().createBucket({ Bucket: 'hub' });
    const hub = new Uploader(`${site.server.endpoint}/_hf/hub`, site.server.credentials);
    await hub.create();
    await hub.commit([...manyFiles, lines.file('README.md', 'A shared card')], { summary: 'Many files' });
    const older = (await hub.commit([lines.file('data/2', 'older')])).body.commitOid;
    await hub.commit([lines.file('data/2', 'newer')]);
    const { commitOid } = (await hub.commit([lines.file('data/0', 'new'), lines.deletedFile('data/1')])).body;
    await using visit = await browser.open(site.admin, site.server.credentials, '/models');
    const { page } = visit;
    const asked: string[] = [];
    page.on('request', (request) => asked.push(decodeURIComponent(request.url())));
    await page.getByRole('link', { name: 'team/model' }).click();
    const expectRevision = async (prefix: string) => {
      await visit.section('Model card').getByText('A shared card').waitFor();
      await visit.section('Files').getByText('1 changed, 1 removed').waitFor();
      await page.getByText('The bucket is not replicated').waitFor();
      await visit
        .section('History')
        .getByRole('row', { name: /Many files.*1\.\d+ Ki?B/i })
        .waitFor();
      await visit.section('Use this revision').getByText('S3 prefix').click();
      await visit.section('Use this revision').getByText(prefix).waitFor();
      const [download] = await Promise.all([
        page.waitForEvent('download'),
        page.getByLabel('Download data/10', { exact: true }).click(),
      ]);
      expect(await text(await download.createReadStream())).toBe('10');
    };
    await expectRevision(`copyset hub path team/model@${commitOid} --bucket hub`);
    // The history needs only the documents of commits, and their lists can have megabytes.
    expect(asked.filter((url) => url.includes(folderOf(older)))).toEqual([expect.stringContaining('/commits/')]);
    await hub.send('POST', 'tag/main', { tag: 'v1' });
    await page.reload();
    await expectRevision(`s3://hub/models/team/model/${commitOid}/`);
  });
});
