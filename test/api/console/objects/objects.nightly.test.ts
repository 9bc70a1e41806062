/** The pages Objects and Bucket settings in a browser, against two sites. */
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import type { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { startJoinedSites, type TestSite } from '../../../support/joined-sites.ts';
import { copiesOn, flipByte } from '../../../support/segment-frames.ts';
import { sized } from '../../../support/size.ts';
import { policy } from '../../admin/remote-store.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from '../browser.ts';
import { changeObjects, changeSettings, deleteBucket } from './actions.ts';
import { continueUpload } from './resume.ts';
import { choose, click, contentOf, linkTo, pathOf, recordRequests, safetensors, script, targetOf } from './support.ts';

describe.skipIf(noBrowser)(`objects and bucket settings${needsBrowser}`, () => {
  const browser = useBrowser();
  const Bucket = 'models';
  const weights = 'team/model.safetensors';
  let sites: Record<'paris' | 'oslo', TestSite> & AsyncDisposable;
  let s3: S3;
  const open = (path: string, key = sites.paris.server.credentials) => browser.open(sites.paris.admin, key, path);
  const put = (Key: string, Body: string | Buffer, more = {}) => s3.putObject({ Bucket, Key, Body, ...more });
  const keyWith = (...statements: object[]) =>
    sites.paris.admin.createKey({ name: 'ann', policy: policy(...statements) });
  const buttonsOf = ({ page }: Visit) =>
    page.getByRole('main').getByRole('button').filter({ hasText: /./ }).allInnerTexts();

  beforeAll(async () => {
    sites = await startJoinedSites(['paris', 'oslo'], { volumes: 3 });
    s3 = sites.paris.client();
    await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    await sites.paris.admin.replicateBucket({ bucket: Bucket, sites: ['oslo'] });
    const layer = (at: number) => [
      `layers.${at}.mlp.weight`,
      { dtype: 'BF16', shape: [512, 1024], data_offsets: [at * MiB, (at + 1) * MiB] },
    ];
    const header = { __metadata__: { format: 'pt', note: script }, ...Object.fromEntries([10, 2, 1].map(layer)) };
    await put(weights, 'an early version');
    await put(weights, safetensors(header, 3 * MiB), {
      Metadata: { note: script, city: '=?UTF-8?B?WsO8cmljaA==?=' },
      Tagging: 'stage=release',
    });
    await put('secret/plan.txt', 'a secret');
  });
  afterAll(() => sites[Symbol.asyncDispose]());

  test('creates a bucket, and tags, deletes and restores objects', async () => {
    await using visit = await open('/objects');
    await changeObjects(visit, sites.paris, (label, name) => visit.confirm(label, name));
    const { Versions = [] } = await s3.listObjectVersions({ Bucket: 'actions', Prefix: 'run 1/it' });
    const restored = await s3.headObject({
      Bucket: 'actions',
      Key: Versions[0]?.Key,
      VersionId: Versions[0]?.VersionId,
    });
    expect(restored.ServerSideEncryption).toBe('AES256');
  });

  test('a folder shows what its shared data saves', async () => {
    for (const key of ['a', 'b']) await put(`twins/${key}`, Buffer.alloc(MiB, 'twin'));
    await using visit = await open(pathOf(Bucket, { prefix: 'twins/' }));
    await visit.page.getByText('shared data saves 1.0 MiB (50 %)').waitFor();
  });

  test('changes every setting, and deletes a bucket', async () => {
    await using visit = await open('/objects');
    await changeSettings(visit, [sites.paris, sites.oslo], (label, name) => visit.confirm(label, name));
    await visit.review('settings');
    await deleteBucket(visit, sites.paris, (label, name) => visit.confirm(label, name));
    await linkTo(visit, Bucket).waitFor();
    await visit.review('buckets');
  });

  test('uploads chosen and dropped files, and asks before it replaces an object', async () => {
    await using visit = await open(pathOf(Bucket, { prefix: 'uploads/' }));
    await put('uploads/old.txt', 'old');
    await choose(
      visit,
      'Upload',
      ['new.txt', 'old.txt'].map((name) => ({ name, mimeType: 'text/plain', buffer: Buffer.from('new') })),
    );
    const dataTransfer = await visit.page.evaluateHandle(
      '(() => { const it = new DataTransfer(); it.items.add(new File(["dropped"], "a+b #1.txt")); return it })()',
    );
    await visit.page.getByRole('main').dispatchEvent('drop', { dataTransfer });
    await visit.page.getByText('2 of 3 files uploaded').waitFor();
    await linkTo(visit, 'a+b #1.txt').waitFor();
    await visit.review('folder');
    const contents = () =>
      Promise.all(['new.txt', 'a+b #1.txt', 'old.txt'].map((name) => contentOf(s3, Bucket, `uploads/${name}`)));
    expect(await contents()).toEqual(['new', 'dropped', 'old']);
    await click(visit, 'Replace');
    await visit.page.getByText('3 of 3 files uploaded').waitFor();
    expect(await contents()).toEqual(['new', 'dropped', 'new']);
  });

  test('uploads the last file of a folder last, and asks before it deletes it first', async () => {
    const prefix = 'run/step-1/';
    await using visit = await open(pathOf(Bucket, { prefix }));
    await put(`${prefix}b`, 'old');
    const requests = recordRequests(visit);
    await choose(
      visit,
      'Upload',
      ['.metadata', 'a', 'b'].map((name) => ({ name, mimeType: 'text/plain', buffer: Buffer.from('new') })),
    );
    await linkTo(visit, 'a').waitFor();
    await click(visit, 'Replace');
    await visit.page.getByRole('dialog').getByText(`This first deletes ${prefix}.metadata`).waitFor();
    expect(requests.filter((line) => line.startsWith('DELETE'))).toEqual([]);
    await visit.review('replace');
    await visit.confirm('Delete and replace');
    await visit.page.getByText('3 of 3 files uploaded').waitFor();
    const changes = requests.filter((line) => /^(PUT|DELETE)/.test(line));
    const names = changes.map((line) => `${line.split(' ')[0]} ${line.split(prefix).at(-1)}`);
    expect(names).toEqual(['PUT a', 'DELETE .metadata', 'PUT b', 'PUT .metadata']);

    await click(visit, 'Delete folder');
    await visit.confirm('Delete', 'step-1');
    const { DeleteMarkers = [] } = await s3.listObjectVersions({ Bucket, Prefix: prefix });
    const [last, ...shards] = DeleteMarkers.filter(({ IsLatest }) => IsLatest).map(({ LastModified }) =>
      Number(LastModified),
    );
    expect(shards).toHaveLength(2);
    expect(last).toBeLessThan(Math.min(...shards));
  });

  test('keeps a rule that another client has added in the meantime', async () => {
    const shared = { Bucket: 'shared' };
    await s3.createBucket(shared);
    await using visit = await open('/buckets/shared/settings');
    const { page } = visit;
    await visit.section('Lifecycle').getByRole('button', { name: 'Add rule' }).click();
    const Rules = [{ ID: 'theirs', Status: 'Enabled' as const, Filter: { Prefix: 'tmp/' }, Expiration: { Days: 1 } }];
    await s3.putBucketLifecycleConfiguration({ ...shared, LifecycleConfiguration: { Rules } });
    await page.getByLabel('Abort uploads').fill('3');
    await page.keyboard.press('Enter');
    await page.getByText('changed elsewhere').waitFor();
    expect((await s3.getBucketLifecycleConfiguration(shared)).Rules).toEqual(Rules);
  });

  test('keeps an object that another client has written in the meantime', async () => {
    await using visit = await open(pathOf(Bucket, { prefix: 'raced/' }));
    const { page } = visit;
    await page.route(
      (url) => targetOf(url).endsWith('?uploads='),
      (route) => put('raced/large', 'theirs').then(() => route.continue()),
    );
    await choose(visit, 'Upload', { name: 'large', mimeType: 'text/plain', buffer: Buffer.alloc(8 * MiB + 1) });
    await page.getByText('An object with this name exists').waitFor();
    expect(await contentOf(s3, Bucket, 'raced/large')).toBe('theirs');
  });

  test('continues an upload after a reload, without the parts of another file', async () => {
    await using visit = await open('/objects');
    await sites.paris.client().createBucket({ Bucket: 'resumed' });
    const parts = sized({ sample: 4, full: 256 });
    await continueUpload(visit, sites.paris, { parts, timeout: sized({ sample: 1, full: 20 }) * 60_000 });
  });

  test('shows the tensors, metadata, copies and sites of an object, and shares it', async () => {
    await using visit = await open('/objects');
    const { page } = visit;
    const ranges: unknown[] = [];
    page.on('request', (request) => {
      if (request.method() === 'GET' && targetOf(request.url()) === `/${Bucket}/${weights}`)
        ranges.push(request.headers().range);
    });
    await page.goto(pathOf(Bucket, { key: weights }));
    await page.getByText('1.57 million parameters in 3 tensors').waitFor();
    expect(await page.getByRole('cell', { name: 'layers' }).allInnerTexts()).toEqual(
      [1, 2, 10].map((at) => `layers.${at}.mlp.weight`),
    );
    expect(ranges).toEqual(['bytes=0-7', expect.stringMatching(/^bytes=8-\d{3}$/)]);
    expect(await page.getByText(script).count()).toBe(2);
    await page.getByText('Zürich').waitFor();
    await page.getByText('Durable in 2 of 2 sites').waitFor();
    await click(visit, 'Verify');
    await page.getByText('Every copy in this site was read').waitFor();
    expect(await page.getByRole('cell', { name: 'Verified' }).count()).toBe(3);
    await visit.review('object');

    await click(visit, 'Share');
    await visit.confirm('Create link');
    const shared = await fetch((await page.getByRole('dialog').locator('code').textContent()) ?? '');
    expect((await shared.arrayBuffer()).byteLength).toBeGreaterThan(3 * MiB);
  });

  test('finds the damaged copy of an old version', async () => {
    const { VersionId = '' } = await put('damaged.txt', 'the old version');
    await put('damaged.txt', 'the new version');
    const [block] = await Array.fromAsync(
      sites.paris.admin.objectLocations({ bucket: Bucket, key: 'damaged.txt', versionId: VersionId }),
    );
    await using visit = await open(pathOf(Bucket, { key: 'damaged.txt', version: VersionId }));
    await visit.page.getByText('the old version').waitFor();
    const copy = (await copiesOn(block?.copies[0]?.path ?? '')).get(block?.block ?? '');
    await flipByte(copy as NonNullable<typeof copy>, 3);
    await click(visit, 'Verify');
    await visit.page.getByText('1 of 3 copies failed the check').waitFor();
    await visit.page.getByRole('cell', { name: 'Damaged' }).waitFor();
  });

  test('opens and downloads objects with odd keys', async () => {
    const names = ['..', `a+b %2F%zz#?&= line\nbreak 🙂 ${script}`];
    const folder = 'odd/..//';
    for (const name of names) await put(folder + name, `content of ${name}`);
    await using visit = await open(pathOf(Bucket, { prefix: 'odd/' }));
    await linkTo(visit, '../').click();
    await linkTo(visit, '/').click();
    for (const name of names) {
      await linkTo(visit, name.replace('\n', '\\u000a')).and(visit.page.locator('.entry-link')).click();
      await visit.section('Text').waitFor();
      expect(await visit.section('Text').textContent()).toBe(`content of ${name}`);
      const [download] = await Promise.all([visit.page.waitForEvent('download'), linkTo(visit, 'Download').click()]);
      expect(await text(await download.createReadStream())).toBe(`content of ${name}`);
      await visit.page.goBack();
    }
  });

  test('shows HTML, SVG and Parquet without running their scripts', async () => {
    const html = `<script>alert(1)</script>${script}`;
    const svg =
      '<svg xmlns="http://www.w3.org/2000/svg" width="90" height="9" onload="alert(1)"><script>alert(2)</script></svg>';
    await put('x/page.html', html, { ContentType: 'text/html' });
    await put('x/image.svg', svg, { ContentType: 'image/svg+xml' });
    await put('x/packed.txt', gzipSync('text'), { ContentEncoding: 'gzip' });
    await put('x/broken.safetensors', html);
    // pyarrow wrote this file. Its last column is compressed with Zstandard.
    await put('x/rows.parquet', await readFile(new URL('rows.parquet', import.meta.url)));
    await using visit = await open(pathOf(Bucket, { prefix: 'x/' }));
    const { page } = visit;
    const show = async (name: string) => {
      if (page.url().includes('key=')) await page.goBack();
      await linkTo(visit, name).click();
    };
    await show('page.html');
    expect(await visit.section('Text').textContent()).toBe(html);
    await show('image.svg');
    const image = page.getByRole('img', { name: 'image.svg' });
    await expect.poll(() => image.evaluate((it) => Reflect.get(it, 'naturalWidth'))).toBe(90);
    expect(await image.getAttribute('src')).toMatch(/^data:image\/svg\+xml/);
    await show('packed.txt');
    await page.getByText('No preview').waitFor();
    await show('broken.safetensors');
    await page.getByText('This is not a valid safetensors file').waitFor();
    await show('rows.parquet');
    await page.getByText('3 rows in 5 columns').waitFor();
    const cells = await visit.section('Schema and first rows').getByRole('cell').allInnerTexts();
    expect(cells.slice(0, 10)).toEqual(['1', 'Name a color.', '0.5', '[1,2]', '', '2', script, 'null', '[]', '']);
    await page.getByText('<b>score</b>').waitFor();
    await page.getByText('The values of 1 column are not shown').waitFor();
  });

  test('a read-only key sees everything, and no button that changes something', async () => {
    await using visit = await open('/objects', await keyWith({ Action: ['s3:Get*', 's3:List*', 'admin:ReadOnly'] }));
    await linkTo(visit, Bucket).waitFor();
    expect(await buttonsOf(visit)).toEqual([]);
    await linkTo(visit, Bucket).click();
    await linkTo(visit, 'Settings').click();
    await visit.section('CORS').waitFor();
    expect(await buttonsOf(visit)).toEqual([]);
    await visit.page.goBack();
    await linkTo(visit, 'team/').click();
    await visit.page.getByText('Show deleted objects').waitFor();
    expect(await buttonsOf(visit)).toEqual([]);
    await linkTo(visit, 'model.safetensors').click();
    await Promise.all(['Versions', 'Tags', 'Copies'].map((name) => visit.section(name).waitFor()));
    expect(await buttonsOf(visit)).toEqual(['Share', 'Verify']);
  });

  test('a key for one prefix is led there, and sees nothing else', async () => {
    const key = await keyWith(
      { Action: ['s3:GetObject', 's3:PutObject'], Resource: 'arn:aws:s3:::models/team/*' },
      {
        Action: 's3:ListBucket',
        Resource: 'arn:aws:s3:::models',
        Condition: { StringLike: { 's3:prefix': 'team/*' } },
      },
    );
    await using visit = await open('/', key);
    const { page } = visit;
    const requests = recordRequests(visit);
    await linkTo(visit, 'models/team/').click();
    await choose(visit, 'Upload', { name: 'notes.txt', mimeType: 'text/plain', buffer: Buffer.from('notes') });
    await linkTo(visit, 'notes.txt').click();
    await visit.section('Text').waitFor();
    expect(await contentOf(s3, Bucket, 'team/notes.txt')).toBe('notes');
    expect(await page.getByRole('heading', { level: 2 }).allInnerTexts()).toEqual(['Preview', 'Copies', 'Details']);
    expect(await buttonsOf(visit)).toEqual(['Share']);
    for (const path of [
      `/objects/${Bucket}`,
      pathOf(Bucket, { key: 'secret/plan.txt' }),
      `/buckets/${Bucket}/settings`,
    ]) {
      await page.goto(path);
      await page.getByText('You may not see').waitFor();
      expect(await buttonsOf(visit)).toEqual([]);
    }
    expect(requests.filter((request) => !request.includes('team'))).toEqual([]);
  });
});
