/** The pages Objects and Bucket settings: the commands that their dialogs show, replicas, and large data. */
import { createReadStream } from 'node:fs';
import { mkdtempDisposable, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { MiB } from '../../../../src/base/units.ts';
import { fillStoppedCatalog } from '../../../support/fill-catalog.ts';
import { startJoinedSites, TestSite } from '../../../support/joined-sites.ts';
import { sized } from '../../../support/size.ts';
import { awsEnvironment, type PythonTool, pythonTool } from '../../s3/stock-clients/python-tool.ts';
import { dataLibraries } from '../../s3/stock-clients/support/data-libraries.ts';
import { output } from '../../s3/stock-clients/support/presence.ts';
import { needsBrowser, noBrowser, useBrowser } from '../browser.ts';
import { changeObjects, changeSettings, deleteBucket } from './actions.ts';
import { browseLargeBucket, keyAt } from './large-bucket.ts';
import { continueUpload } from './resume.ts';
import { type Complete, click, pathOf } from './support.ts';

const timeout = sized({ sample: 2, full: 20 }) * 60_000;

describe.skipIf(noBrowser)(`objects and bucket settings${needsBrowser}`, () => {
  const browser = useBrowser();
  let sites: Record<'paris' | 'oslo', TestSite> & AsyncDisposable;
  const open = (path: string, site = sites.paris) => browser.open(site.admin, site.server.credentials, path);
  beforeAll(async () => {
    sites = await startJoinedSites(['paris', 'oslo'], { volumes: 3 });
  });
  afterAll(() => sites[Symbol.asyncDispose]());

  test('the command in every dialog has the effect of its button, and every dialog is accessible', async () => {
    const { server, directory } = sites.paris;
    const { python } = (await pythonTool('awscli')) as PythonTool;
    const main = join(import.meta.dirname, '../../../../src/cli/main.ts');
    const programs = `aws() { '${python}' -m awscli "$@"; }; copyset() { '${process.execPath}' '${main}' "$@"; };`;
    const environment = {
      ...awsEnvironment({ endpoint: server.endpoint, ...server.credentials }),
      COPYSET_DIR: directory,
    };
    await using visit = await open('/objects');
    const run = async () =>
      output(
        'sh',
        ['-c', programs + (await visit.page.getByRole('dialog').locator('.command code').textContent())],
        environment,
      );
    let dialogs = 0;
    const complete: Complete = async () => {
      await visit.review(`dialog-${++dialogs}`);
      await run();
      await visit.page.reload();
    };
    await changeObjects(visit, sites.paris, complete);
    await changeSettings(visit, [sites.paris, sites.oslo], complete);
    await deleteBucket(visit, sites.paris, complete);
    await sites.paris.client().putObject({ Bucket: 'actions', Key: "it's shared", Body: 'shared' });
    await visit.page.goto(pathOf('actions', { key: "it's shared" }));
    await click(visit, 'Share');
    expect(await (await fetch((await run()).trim())).text()).toBe('shared');
  });

  test('an upload continues at a replica, into a bucket with default encryption', async () => {
    await using pair = await startJoinedSites(['home', 'replica']);
    const [s3, Bucket] = [pair.home.client(), 'resumed'];
    await s3.createBucket({ Bucket });
    const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
    await s3.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
    await pair.home.admin.replicateBucket({ bucket: Bucket, sites: ['replica'] });
    await expect.poll(() => pair.replica.client().headBucket({ Bucket }), { timeout }).toBeDefined();
    await using visit = await open('/objects', pair.replica);
    await continueUpload(visit, pair.home, { parts: 6, timeout: 60_000 });
  });

  test('a large bucket opens with one listing, and loads more on scrolling', async () => {
    const [bucket, count] = ['large', sized({ sample: 2_000, full: 100_000 })];
    await using site = await TestSite.start('alone');
    await site.client().createBucket({ Bucket: bucket });
    await site.client().putObject({ Bucket: bucket, Key: 'real/0', Body: 'All objects have this content.' });
    await site.stop();
    await fillStoppedCatalog(site.directory, { bucket, objects: count, keyOf: keyAt }, AbortSignal.timeout(timeout));
    await site.start();
    await site.client().deleteObject({ Bucket: bucket, Key: 'real/0' });
    await using visit = await open('/objects', site);
    await browseLargeBucket(visit, bucket, count);
    await visit.page.getByText(`about ${count.toLocaleString('en-US')} objects`).waitFor({ timeout });
  });

  test('a long list of buckets shows its beginning, and can be searched', async () => {
    await using site = await TestSite.start('many');
    for (let at = 0; at <= 100; at++) await site.admin.createBucket({ bucket: keyAt(at) });
    await using visit = await open('/objects', site);
    const links = visit.page.getByRole('link', { name: /^sample-/ });
    await expect.poll(() => links.count(), { timeout }).toBe(100);
    await visit.page.getByLabel('Name begins with').pressSequentially('sample-0001');
    await expect.poll(() => links.allTextContents(), { timeout }).toEqual([keyAt(100)]);
  });

  test('the preview of a Parquet file reads only the first pages of a large row group', async () => {
    await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-parquet-'));
    const path = join(folder.path, 'train.parquet');
    const program = `import os, sys, pyarrow as pa, pyarrow.parquet as pq
rows = range(100_000)
chat = [[{'role': 'user', 'content': f'question {n} ' + os.urandom(200).hex()}] for n in rows]
text = [f'row {n} ' + os.urandom(200).hex() for n in rows]
pq.write_table(pa.table({'id': rows, 'text': text, 'chat': chat}), sys.argv[1])`;
    await output(((await dataLibraries()) as PythonTool).python, ['-c', program, path], process.env);
    const [s3, Bucket, { size }] = [sites.paris.client(), 'parquet', await stat(path)];
    expect(size).toBeGreaterThan(64 * MiB);
    await s3.createBucket({ Bucket });
    await s3.putObject({ Bucket, Key: 'train.parquet', Body: createReadStream(path), ContentLength: size });
    await using visit = await open('/objects');
    let readBytes = 0;
    visit.page.on('response', (response) => {
      if (response.status() === 206) readBytes += Number(response.headers()['content-length']);
    });
    await visit.page.goto(pathOf(Bucket, { key: 'train.parquet' }));
    await visit.page.getByRole('row', { name: /^19 row 19 .* \[\{"role":"user","content":"question 19 / }).waitFor();
    expect(readBytes).toBeLessThan(8 * MiB);
    await visit.review('large-parquet');
  });
});
