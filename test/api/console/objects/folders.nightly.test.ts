/** Uploads, downloads, deletes and restores whole folders in a browser, and checks what the pages claim meanwhile. */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtempDisposable, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import type { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readTar } from '../../../../src/base/streams/tar.ts';
import { MiB } from '../../../../src/base/units.ts';
import { lines, Uploader } from '../../../features/hub/uploader.ts';
import { startJoinedSites, type TestSite } from '../../../support/joined-sites.ts';
import { runHere } from '../../../support/run-command.ts';
import { policy } from '../../admin/remote-store.ts';
import { needsBrowser, noBrowser, useBrowser, type Visit } from '../browser.ts';
import { choose, click, contentOf, linkTo, pathOf, recordRequests, targetOf } from './support.ts';

describe.skipIf(noBrowser)(`folders in the console${needsBrowser}`, () => {
  const browser = useBrowser();
  let sites: Record<'east' | 'west', TestSite> & AsyncDisposable;
  let s3: S3;
  const open = (path: string, key = sites.east.server.credentials) => browser.open(sites.east.admin, key, path);
  const put = (Bucket: string, Key: string, Body: string | Buffer = Key) => s3.putObject({ Bucket, Key, Body });
  const keysOf = async (Bucket: string, Prefix: string) =>
    (await s3.listObjectsV2({ Bucket, Prefix })).Contents?.map(({ Key }) => Key) ?? [];
  const narrow = ({ page }: Visit) => page.setViewportSize({ width: 390, height: 800 });

  beforeAll(async () => {
    sites = await startJoinedSites(['east', 'west'], { adminListen: '127.0.0.1:0', volumes: 1 });
    s3 = sites.east.client();
    for (const Bucket of ['plain', 'versioned', 'replicated', 'hub']) await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket: 'versioned', VersioningConfiguration: { Status: 'Enabled' } });
    await sites.east.admin.replicateBucket({ bucket: 'replicated', sites: ['west'] });
  });
  afterAll(() => sites[Symbol.asyncDispose]());

  test('names what a reload has interrupted, skips what is there, and downloads the folder', async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'copyset-folder-'));
    const folder = join(directory.path, 'set');
    await mkdir(folder);
    const names = ['a-large', 'b', 'c', 'late-1', 'late-2', 'late-3', 'late-4', 'late-5', '_SUCCESS'];
    for (const name of names) await writeFile(join(folder, name), name === 'a-large' ? randomBytes(9 * MiB) : name);
    await using visit = await open('/objects/plain');
    const { page } = visit;
    const isLate = (url: URL) => targetOf(url).includes('late');
    await page.route(isLate, () => undefined);
    const button = page.getByRole('button', { name: 'Upload folder' });
    const [chooser] = await Promise.all([page.waitForEvent('filechooser'), button.press('Enter')]);
    await chooser.setFiles(folder);
    await page.getByText('3 of 9 files uploaded').waitFor();

    const other = await page.context().newPage();
    await other.goto('/objects/plain');
    await other.getByRole('link', { name: 'set/' }).waitFor();
    expect(await other.getByText('Missing:').count()).toBe(0);
    await other.close();

    await page.reload();
    await page.unroute(isLate);
    await page.getByText('Missing: 6 of 9 files').waitFor();
    await page.reload();
    await page.getByText('3 of 9 files uploaded').waitFor();
    expect(await visit.section('Missing files').textContent()).toMatch(/^set\/_SUCCESS(\nset\/late-\d){5}$/);
    await narrow(visit);
    await visit.review('upload-interrupted');

    await writeFile(join(folder, 'c'), 'C');
    const requests = recordRequests(visit);
    await choose(visit, 'Choose the folder again', folder);
    await page.getByText('7 of 9 files uploaded, of which 2 were already there').waitFor();
    expect(requests.filter((request) => /^(PUT|POST)/.test(request))).toHaveLength(5);
    await click(visit, 'Replace');
    await visit.confirm('Delete and replace');
    await page.getByText('9 of 9 files uploaded').waitFor();

    await page.goto(pathOf('plain', { prefix: 'set/' }));
    const [download] = await Promise.all([page.waitForEvent('download'), linkTo(visit, 'Download folder').click()]);
    const members = readTar(await buffer(await download.createReadStream()));
    expect([download.suggestedFilename(), members.length]).toEqual(['set.tar', 9]);
    for (const { name, bytes } of members)
      expect((await readFile(join(directory.path, name))).equals(bytes)).toBe(true);
    expect(await visit.section('Uploads').count()).toBe(0);
  });

  test('restores what the deletion of a folder hid, and not what was deleted before', async () => {
    const Bucket = 'versioned';
    for (const key of ['f/old', 'f/a', 'f/deep/b']) await put(Bucket, key);
    const { VersionId } = await put(Bucket, 'f/a', 'newer');
    await s3.deleteObject({ Bucket, Key: 'f/old' });
    await setTimeout(11_000);
    await using visit = await open(pathOf(Bucket, { prefix: 'f/' }));
    await click(visit, 'Delete folder');
    await visit.confirm('Delete', 'f');
    await s3.deleteObject({ Bucket, Key: 'f/old' });
    await linkTo(visit, 'Restore it').click();
    expect(await visit.section('Objects to restore').textContent()).toBe('f/a\nf/deep/b');
    await visit.review('folder-restore');
    await visit.confirm('Restore');
    expect(await keysOf(Bucket, 'f/')).toEqual(['f/a', 'f/deep/b']);
    expect(await s3.headObject({ Bucket, Key: 'f/a' })).toMatchObject({ VersionId });

    const Action = ['s3:Get*', 's3:List*', 's3:PutObject'];
    const key = await sites.east.admin.createKey({ name: 'writer', policy: policy({ Action, Resource: '*' }) });
    await using writer = await open(pathOf(Bucket, { prefix: 'f/', deleted: 'yes' }), key);
    await click(writer, 'Restore deleted objects');
    await writer.confirm('Restore');
    expect(await contentOf(s3, Bucket, 'f/old')).toBe('f/old');
  });

  test('a restore by copies leaves alone what was written since, also outside the home', async () => {
    const Bucket = 'writers';
    await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: 'Enabled' } });
    await sites.east.admin.replicateBucket({ bucket: Bucket, sites: ['west'], isMultiPrimary: true });
    const west = sites.west.client();
    for (const Key of ['f/_SUCCESS', 'f/a', 'f/b']) {
      await put(Bucket, Key);
      await s3.deleteObject({ Bucket, Key });
    }
    const markers = async () => (await west.listObjectVersions({ Bucket }).catch(() => undefined))?.DeleteMarkers;
    await expect.poll(markers, { timeout: 30_000 }).toHaveLength(3);
    const Action = ['s3:Get*', 's3:List*', 's3:PutObject'];
    const key = await sites.east.admin.createKey({ name: 'copier', policy: policy({ Action, Resource: '*' }) });
    await expect.poll(async () => JSON.stringify(await sites.west.admin.listKeys())).toContain('copier');
    await using visit = await browser.open(sites.west.admin, key, pathOf(Bucket, { prefix: 'f/', deleted: 'yes' }));
    await click(visit, 'Restore deleted objects');
    await visit.section('Objects to restore').waitFor();
    await put(Bucket, 'f/a', 'new work');
    await visit.page.getByRole('dialog').getByRole('button', { name: 'Restore', exact: true }).click();
    await visit.page.getByText('1 object was written after this dialog opened, and left alone').waitFor();
    expect([await contentOf(s3, Bucket, 'f/a'), await contentOf(s3, Bucket, 'f/b')]).toEqual(['new work', 'f/b']);
    await expect(s3.headObject({ Bucket, Key: 'f/_SUCCESS' })).rejects.toMatchObject({ name: 'NotFound' });
  });

  test('says that it could not look everywhere, and forgets a selection at sign-out', async () => {
    await put('plain', 'own/sub/a');
    const denial = { Effect: 'Deny', Action: 's3:ListBucket', Resource: '*' };
    const Condition = { StringNotLike: { 's3:prefix': 'own/*' } };
    const rights = policy({ Action: 's3:*', Resource: '*' }, { ...denial, Condition });
    const key = await sites.east.admin.createKey({ name: 'confined', policy: rights });
    await using visit = await open(pathOf('plain', { prefix: 'own/sub/' }), key);
    const { page } = visit;
    await click(visit, 'Delete folder');
    await page.getByText('Not everything could be checked').waitFor();
    await page.keyboard.press('Escape');

    await page.route(
      (url) => targetOf(url).includes('late'),
      () => undefined,
    );
    const files = ['late-1', 'late-2'].map((name) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(name) }));
    await page.locator('input[type=file]:not([webkitdirectory])').first().setInputFiles(files);
    const stored = () => page.evaluate('JSON.stringify(localStorage)');
    await expect.poll(stored, { timeout: 10_000 }).toContain('late-1');
    await page.evaluate("localStorage.setItem('copyset-jobs:confined', '[]')");
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await expect.poll(stored).not.toContain('confined');
  });

  test('follows an object that is overwritten', async () => {
    const [Bucket, Key] = ['versioned', 'notes.txt'];
    await put(Bucket, Key, 'first');
    await using visit = await open(pathOf(Bucket, { key: Key }));
    await visit.section('Versions').getByText('1 version with').waitFor();
    const { VersionId } = await s3.putObject({ Bucket, Key, Body: 'second', Tagging: 'stage=final' });
    await visit
      .section('Versions')
      .getByRole('row', { name: `${VersionId} Current` })
      .waitFor();
    await visit.section('Preview').getByText('second').waitFor();
    await visit.section('Tags').getByText('final').waitFor();
    await narrow(visit);
    await visit.review('object-narrow');
    const box = await visit.page.getByRole('button', { name: 'Restore' }).boundingBox();
    expect(Number(box?.x) + Number(box?.width)).toBeLessThan(390);
  });

  test('says where the deletion of a replicated folder can be undone', async () => {
    for (const Bucket of ['replicated', 'plain']) await put(Bucket, 'u/a');
    const { west } = sites;
    await expect
      .poll(() => contentOf(west.client(), 'replicated', 'u/a').catch(String), { timeout: 30_000 })
      .toBe('u/a');
    await expect.poll(async () => (await sites.east.admin.listReplication())[0]?.links[0]?.state).toBe('in-sync');
    await using visit = await open(pathOf('plain', { prefix: 'u/' }));
    await click(visit, 'Delete folder');
    await visit.page.getByText('no version is kept').waitFor();
    await visit.page.goto(pathOf('replicated', { prefix: 'u/' }));
    await click(visit, 'Delete folder');
    await visit.page.getByText('The site west can undo this').waitFor();
    await visit.page.getByText('copyset undo s3://replicated/u/').waitFor();
    await visit.review('folder-delete-replicated');

    await using replica = await browser.open(
      west.admin,
      west.server.credentials,
      pathOf('replicated', { prefix: 'u/' }),
    );
    await click(replica, 'Delete folder');
    await replica.confirm('Delete', 'u');
    await linkTo(replica, 'Undo deletes on the page Sites').click();
    expect(await replica.page.getByRole('dialog').getByLabel('Prefix').inputValue()).toBe('u/');
    const keptAtWest = async () => (await west.admin.status()).kept?.[0]?.versions;
    await expect.poll(keptAtWest, { timeout: 30_000 }).toBe(1);
    await replica.confirm('Undo');
    expect(await contentOf(s3, 'replicated', 'u/a')).toBe('u/a');
  });

  async function warningsFor(visit: Visit, bucket: string, key: string): Promise<string> {
    await visit.page.goto(pathOf(bucket, key.endsWith('/') ? { prefix: key } : { key }));
    await click(visit, key.endsWith('/') ? 'Delete folder' : 'Delete');
    const dialog = visit.page.getByRole('dialog');
    await dialog.getByText('no version is kept').waitFor();
    await dialog.getByText('Looking for').waitFor({ state: 'detached' });
    return (await dialog.locator('.notice').allTextContents()).join();
  }

  test('says which checkpoints depend on what is deleted', async () => {
    const copyset = async (line: string) =>
      expect(await runHere(...line.split(' '), '--dir', sites.east.directory)).toMatchObject({ code: 0 });
    for (const step of [1, 2, 3]) {
      await put('plain', `team/x/run/step-${step}/a`);
      await copyset(`checkpoint commit s3://plain/team/x/run/step-${step}/ --step ${step}`);
    }
    await copyset('checkpoint keep s3://plain/team/x/run/step-1/');
    await using visit = await open(pathOf('plain', { prefix: 'team/x/run/' }));
    await visit.page.getByRole('row', { name: /step-1.*marked to be kept/ }).waitFor();
    expect(await warningsFor(visit, 'plain', 'team/x/run/step-1/')).toMatch(/step-1.* is marked to be kept/);
    expect(await warningsFor(visit, 'plain', 'team/x/run/step-2/')).toBe('');
    expect(await warningsFor(visit, 'plain', 'team/x/run/step-3/a')).toMatch(/would resume from .*step-3/);
    expect(await warningsFor(visit, 'plain', 'team/x/run/.copyset/')).toMatch(/through these commits/);
    expect(await warningsFor(visit, 'plain', 'team/')).toMatch(/step-3.*step-1/);
    await narrow(visit);
    await visit.review('delete-dependents');
  });

  test('loads a model with its library, and says which revision needs its weights', async () => {
    const hub = new Uploader(`${sites.east.server.endpoint}/_hf/hub`, sites.east.server.credentials);
    await hub.create();
    await using visit = await open('/models');
    let commit = '';
    const expected = {
      diffusers: 'DiffusionPipeline.from',
      gguf: 'snapshot_download(',
      transformers: 'AutoModel.from',
    };
    for (const [library, line] of Object.entries(expected)) {
      const card = lines.file('README.md', `---\nlibrary_name: ${library}\n---\n`);
      commit = (await hub.commit([card, lines.file('model-00001-of-00004.safetensors', library)])).body.commitOid;
      await visit.page.goto('/models/hub?repository=team/model');
      await visit.section('Use this revision').getByText(line).waitFor();
    }
    await narrow(visit);
    await visit.review('model-narrow');
    const weights = `models/team/model/${commit}/model-00001-of-00004.safetensors`;
    expect(await warningsFor(visit, 'hub', weights)).toContain('The revision main of team/model needs 1 file here');
    expect(await warningsFor(visit, 'hub', 'models/')).toContain('The repository team/model is stored here');
  });

  test('shows whole names on a narrow screen', async () => {
    const names = [1, 2].map((shard) => `a-model-with-a-rather-long-name-0000${shard}-of-00002.safetensors`);
    for (const name of names) await put('plain', `shards/${name}`);
    await using visit = await open(pathOf('plain', { prefix: 'shards/' }));
    await narrow(visit);
    const name = linkTo(visit, names[1] as string).locator('span');
    expect((await name.boundingBox())?.width).toBeGreaterThan(150);
    const boxes = '[...document.querySelectorAll("html, .object-list, .entry-link > span")]';
    const isCut = `${boxes}.some((box) => box.scrollWidth > box.clientWidth)`;
    await visit.review('folder-narrow');
    expect(await visit.page.evaluate(isCut)).toBe(false);
    await visit.page.goto('/objects');
    await linkTo(visit, 'plain').waitFor();
    await visit.review('buckets-narrow');
  });

  test('shows the times and decimals that pyarrow has written', async () => {
    await put('plain', 'times.parquet', await readFile(new URL('times.parquet', import.meta.url)));
    await using visit = await open(pathOf('plain', { key: 'times.parquet' }));
    const rows = visit.section('Schema and first rows').locator('tbody tr');
    await rows.first().waitFor();
    expect(await rows.nth(0).getByRole('cell').allTextContents()).toEqual([
      ...['2023-11-14T22:13:20.123456789Z', '2026-01-02T03:04:05.000006', '2026-01-02', '12:34:56.789'],
      ...['23:59:59.000001', '1.10', '12345678901234567890.123456789012345678'],
      ...['["1.50",null]', '{"on":"2026-01-02","n":1}', '{"a":"2.5"}'],
    ]);
    expect((await rows.nth(1).getByRole('cell').allTextContents()).slice(0, 6)).toEqual([
      ...['1969-12-31T23:59:59.999999999Z', '1960-01-01T00:00:00', '1960-05-06', '00:00:00', '01:00:00', '-0.05'],
    ]);
  });
});
