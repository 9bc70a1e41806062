/** The cases about objects, their versions and the volumes that hold them. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { MiB } from '../../src/base/units.ts';
import { findText } from '../../test/support/client.ts';
import { admin, type Case, command, finish, type Group, names, page, s3, table, type Work } from './case.ts';
import { each, type Store, until } from './store.ts';

export const expireAll =
  '<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter/>' +
  '<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>';
export const tagging = '<Tagging><TagSet><Tag><Key>split</Key><Value>train</Value></Tag></TagSet></Tagging>';

/** Sends one request for each object of the bucket `locked`. */
function forEachObject(feature: string, request: string, body?: string, headers?: Record<string, string>): Case {
  const [method = '', query] = request.split(' ?');
  const run: Work = (store, count) =>
    each(count, (name) => store.send(method, `/locked/files/${name}?${query}=`, body, headers));
  return s3(`${feature} for each`, run);
}

async function startUpload(store: Store, key: string): Promise<string> {
  return findText(await store.send('POST', `/parts/${key}?uploads=`), 'UploadId') ?? '';
}

async function copyParts(store: Store, count: number): Promise<void> {
  const id = await startUpload(store, 'whole');
  const parts = await each(count, async (_, at) => {
    const target = `/parts/whole?partNumber=${at + 1}&uploadId=${id}`;
    const etag = findText(await store.send('PUT', target, '', { 'x-amz-copy-source': '/parts/part' }), 'ETag');
    return `<Part><PartNumber>${at + 1}</PartNumber><ETag>${etag}</ETag></Part>`;
  });
  await store.send('GET', `/parts/whole?uploadId=${id}`);
  const body = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
  await store.send('POST', `/parts/whole?uploadId=${id}`, body);
}

export const objects: Group = {
  stages: [
    {
      count: 1000,
      unit: 'objects',
      prepare: (store, count) => Promise.all([store.fill('data', count), store.write('rules.xml', expireAll)]),
      cases: [
        command('status', '--details'),
        page('Overview', '/', (tab) => tab.getByRole('status', { name: 'Safety' })),
        command('doctor'),
        page('a folder', '/objects/data?prefix=files/', table('Objects')),
        command('locate', 's3://data'),
        command('shards', 's3://data --workers 64'),
        admin('locateObjects', { bucket: 'data', prefix: '' }),
        admin('measureSharing', { bucket: 'data', prefix: '' }),
        command('warmup', 's3://data'),
        command('lifecycle explain', 'data rules.xml'),
        admin('explainLifecycle', { bucket: 'data', configuration: expireAll }),
        command('bucket quota', 'data 1TiB'),
        admin('setQuota', { bucket: 'data', bytes: 1e12 }),
      ],
    },
    {
      count: 100,
      unit: 'objects',
      async prepare(store, count) {
        await store.send('PUT', '/locked', '', { 'x-amz-bucket-object-lock-enabled': 'true' });
        await store.fill('locked', count);
      },
      cases: [
        forEachObject('PutObjectTagging', 'PUT ?tagging', tagging),
        forEachObject('GetObjectTagging', 'GET ?tagging'),
        forEachObject('GetObjectAcl', 'GET ?acl'),
        forEachObject('GetObjectAttributes', 'GET ?attributes', undefined, { 'x-amz-object-attributes': 'ETag' }),
        forEachObject('PutObjectLegalHold', 'PUT ?legal-hold', '<LegalHold><Status>ON</Status></LegalHold>'),
        forEachObject(
          'PutObjectRetention',
          'PUT ?retention',
          '<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>',
        ),
      ],
    },
    {
      count: 20,
      unit: 'parts of 5 MiB',
      prepare: (store) => store.fill('parts', 0).then(() => store.client.put('parts', 'part', randomBytes(5 * MiB))),
      cases: [
        s3('UploadPartCopy for each, ListParts, CompleteMultipartUpload', copyParts),
        command('object locations', 's3://parts/whole'),
        command('object verify', 's3://parts/whole'),
        admin('objectLocations', { bucket: 'parts', key: 'whole' }),
      ],
    },
    {
      count: 100,
      unit: 'uploads',
      cases: [
        s3('CreateMultipartUpload, ListMultipartUploads, AbortMultipartUpload', async (store, count) => {
          const ids = await each(count, (name) => startUpload(store, name));
          await store.send('GET', '/parts?uploads=');
          await each(count, (name, at) => store.send('DELETE', `/parts/${name}?uploadId=${ids[at]}`));
        }),
      ],
    },
    {
      count: 20,
      unit: 'files',
      cases: [
        page('upload', '/objects/parts', async (tab, count) => {
          const choosing = tab.waitForEvent('filechooser');
          await tab.getByRole('button', { name: 'Upload', exact: true }).click();
          const files = names(count).map((name) => ({ name, mimeType: 'text/plain', buffer: randomBytes(1024) }));
          await (await choosing).setFiles(files);
          return tab.getByText(`${count} of ${count} files uploaded`);
        }),
      ],
    },
  ],
};

/** Times a way to empty a new bucket. */
function emptying(bucket: string, { run, ...about }: Case) {
  const check: Work = async (store, count) => {
    await run(store, count);
    assert(await isEmpty(store, bucket), 'objects are left');
  };
  const prepare: Work = (store, count) => store.fill(bucket, count);
  return { count: 200, unit: 'objects', prepare, cases: [{ ...about, run: check }] };
}

async function isEmpty(store: Store, bucket: string): Promise<boolean> {
  return findText(await store.send('GET', `/${bucket}?list-type=2&max-keys=1&prefix=files`), 'KeyCount') === '0';
}

export const deletes: Group = {
  stages: [
    emptying('moved', command('mv -r', 's3://moved/files/ s3://moved/later/')),
    emptying('removed', command('rm -r', 's3://removed --yes')),
    emptying(
      'batches',
      s3('DeleteObjects', async (store, count) => {
        const objects = names(count).map((name) => `<Object><Key>files/${name}</Key></Object>`);
        for (let at = 0; at < count; at += 1000)
          await store.send('POST', '/batches?delete=', `<Delete>${objects.slice(at, at + 1000).join('')}</Delete>`);
      }),
    ),
    emptying(
      'clicked',
      page('delete a folder', '/objects/clicked?prefix=files/', async (tab) => {
        await tab.getByRole('button', { name: 'Delete folder' }).click();
        await tab.getByLabel('to confirm').fill('files');
        await tab.getByRole('dialog').locator('button[type=submit]').click();
        await tab.getByRole('dialog').waitFor({ state: 'detached' });
        return tab.getByRole('main');
      }),
    ),
    emptying(
      'expired',
      s3('a lifecycle rule, until all have expired', async (store) => {
        await store.send('PUT', '/expired?lifecycle=', expireAll);
        await until(() => isEmpty(store, 'expired'));
      }),
    ),
    {
      count: 100,
      unit: 'versions of one key',
      prepare: (store) => store.fill('versions', 0).then(() => store.client.enableVersioning('versions')),
      cases: [
        s3('PutObject for each', async (store, count) => {
          for (const name of names(count)) await store.client.put('versions', 'key', Buffer.from(name));
        }),
        s3('ListObjectVersions', async ({ client }, count) =>
          assert.equal((await client.listVersions('versions')).length, count),
        ),
        command('ls --versions', 's3://versions'),
        page('versions', '/objects/versions?key=key', table('Versions')),
        command('rm --old-versions', 's3://versions/key --yes'),
      ],
    },
  ],
};

export const storage: Group = {
  flags: () => '--volumes 4 --replicas 2',
  stages: [
    {
      count: 200,
      unit: 'encrypted objects',
      async prepare(store, count) {
        await store.fill('data', 0);
        const headers = { 'x-amz-server-side-encryption': 'AES256' };
        await each(count, (name) => store.send('PUT', `/data/${name}`, name.repeat(200), headers));
        await mkdir(`${store.folder}/disk`);
      },
      cases: [
        command('scrub'),
        admin('scrub', { deep: true }),
        page('Storage', '/storage', (tab) => tab.getByRole('button', { name: 'Actions for volume' })),
        command('object lost'),
        admin('lostObjects', {}),
        command('catalog verify'),
        admin('verifyCatalog', {}),
        command('encryption rotate'),
        command('encryption rewrap'),
        command('volume heal'),
        admin('healVolume', {}),
        command('volume add', ({ folder }) => `${folder}/disk`),
        command('volume drain', ({ ready }) => `${ready.volumes[0]?.id}`),
        command('bucket placement --copies', '3 data'),
        {
          via: 'admin API',
          feature: 'placeBucket with the code 2+2',
          run: (store) => finish(store.admin.placeBucket({ bucket: 'data', erasure: '2+2', force: true })),
        },
      ],
    },
    { count: 50, unit: 'TB', cases: [command('plan', (_, count) => `--data ${count}TB`)] },
  ],
};
