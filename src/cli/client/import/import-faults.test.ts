/** What `import` and `export` must not lose: checksums, the edits of clients, and anything after an error. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { contentOf } from '../../../../test/support/bucket-content.ts';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { putInParts } from '../../../../test/support/put-in-parts.ts';
import { seededRandom } from '../../../base/random.ts';
import { checksumOf } from '../../../clients/transfer/checksums.ts';
import { versioningOf } from './s3-objects.ts';

let source: CommandSandbox;
let target: CommandSandbox;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

const everything = ['s3://bucket/home', 's3://bucket/home'];

async function runImport(...args: readonly string[]) {
  const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', await source.credentialsFile()];
  return target.run('import', ...args, ...from);
}

function setVersioning({ client }: CommandSandbox, status: string): Promise<void> {
  const document = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  return client.putBucketSetting('bucket', 'versioning', document);
}

test('objects keep their checksums, also after an interruption', async () => {
  const unitBytes = 2 ** 14;
  const content = seededRandom(1).bytes(11 * unitBytes + 1);
  const whole = { 'small crc32': ['crc32', 10], 'large sha256': ['sha256', 10 ** 5] } as const;
  for (const [name, [kind, bytes]] of Object.entries(whole)) {
    const body = content.subarray(0, bytes);
    await source.client.put(source.object(name), body, { checksum: await checksumOf(kind, [body]) });
  }
  await putInParts(source.client, source.object('composite'), {
    content,
    unitBytes,
    announced: { kind: 'sha1', isComposite: true },
  });
  await putInParts(source.client, source.object('combined'), {
    content,
    unitBytes,
    announced: { kind: 'crc32c', isComposite: false },
  });
  target.proxy.decide = (asked) => (asked.target.includes('partNumber=3') ? 'deny' : undefined);
  expect(await runImport(...everything)).toMatchObject({ code: 3, last: { copied: 2, failed: 2 } });
  target.proxy.decide = () => undefined;
  expect(await runImport(...everything)).toMatchObject({ code: 0, last: { copied: 2 } });
  for (const name of [...Object.keys(whole), 'composite', 'combined']) {
    const [wanted, found] = await Promise.all(
      [source, target].map((box) => box.client.head(box.object(name), { withChecksum: true })),
    );
    expect(wanted?.checksum).toBeDefined();
    expect(found?.checksum, name).toEqual(wanted?.checksum);
  }
});

test('--delete deletes nothing if an object could not be copied', async () => {
  await source.putObjects({ 'a-old-name': 'weights' });
  await runImport(...everything);
  await source.client.delete(source.object('a-old-name'));
  await source.putObjects({ 'z-new-name': 'weights' });
  source.proxy.decide = (asked) => (asked.target.endsWith('z-new-name') ? 'deny' : undefined);
  expect(await runImport(...everything, '--delete')).toMatchObject({ code: 3, last: { deleted: 0, gone: 1 } });
  expect(await target.objects()).toEqual({ 'a-old-name': 'weights' });
  source.proxy.decide = () => undefined;
  expect(await runImport(...everything, '--delete')).toMatchObject({ code: 0, last: { deleted: 1 } });
});

test('a bucket that cannot be read does not stop --all-buckets', async () => {
  await source.client.createBucket('a-secret');
  await source.putObjects({ a: 'a' });
  source.proxy.decide = (asked) => (asked.target.startsWith('/a-secret') ? 'deny' : undefined);
  expect((await runImport('--all-buckets')).code).toBe(3);
  expect(await target.objects()).toEqual({ a: 'a' });
});

test('an import into a prefix does not suspend the versioning of the whole bucket', async () => {
  await setVersioning(source, 'Suspended');
  await setVersioning(target, 'Enabled');
  await source.putObjects({ a: 'a' });
  expect((await runImport(...everything)).code).toBe(0);
  expect(await versioningOf(target.client, 'bucket')).toBe('Enabled');
});

test('an object that is listed twice but never sent is a failure, and a weak ETag is none', async () => {
  const etag = await source.client.put(source.object('a'), Buffer.from('a'));
  source.proxy.changeHeaders = ({ method }) => (method === 'GET' ? { etag: '"other"' } : {});
  expect(await runImport(...everything)).toMatchObject({ code: 3, last: { failed: 1 } });
  source.proxy.changeHeaders = ({ method }) => (method === 'GET' ? { etag: `W/"${etag}"` } : {});
  expect(await runImport(...everything)).toMatchObject({ code: 0, last: { copied: 1 } });
});

test.each(['', 'index'])('a last file with "%s" survives an unreadable source and a lost response', async (text) => {
  await source.putObjects({ a: 'old', _SUCCESS: text });
  await runImport(...everything);
  await source.putObjects({ a: 'new' });
  source.proxy.decide = (asked) => (asked.target.startsWith('/bucket/home') ? 'deny' : undefined);
  expect((await runImport(...everything)).code).toBe(3);
  expect(await target.objects()).toEqual({ a: 'old', _SUCCESS: text });
  source.proxy.decide = () => undefined;
  target.proxy.next(1, 'lose', ({ method }) => method === 'DELETE');
  expect((await runImport(...everything)).code).toBe(0);
  expect(await target.objects()).toEqual(await source.objects());
});

test.each(['import', 'export'])('%s keeps single objects encrypted', async (command) => {
  await source.client.put(source.object('kms'), Buffer.from('secret'), { encryption: 'aws:kms', kmsKeyId: 'named' });
  const upload = {
    ...source.object('parts'),
    uploadId: await source.client.createUpload(source.object('parts'), { encryption: 'AES256' }),
  };
  await source.client.completeUpload(upload, [
    { number: 1, etag: await source.client.uploadPart(upload, 1, Buffer.from('secret')) },
  ]);
  await source.putObjects({ plain: 'plain' });
  const to = ['--to-endpoint', target.proxy.endpoint, '--to-credentials', await target.credentialsFile()];
  const { code } = await (command === 'import' ? runImport(...everything) : source.run('export', ...everything, ...to));
  const copies = await Promise.all(['kms', 'parts', 'plain'].map((name) => target.client.head(target.object(name))));
  expect([code, ...copies.map(({ encryption }) => encryption)]).toEqual([0, 'AES256', 'AES256', undefined]);
});

test.each(['has no key', 'ignores the request'])('a target that %s gets no plain text unasked', async (fault) => {
  await setVersioning(target, 'Enabled');
  await source.client.put(source.object('secret'), Buffer.from('secret'), { encryption: 'AES256' });
  if (fault === 'has no key') Object.assign(target.api.storage.context, { keys: undefined });
  else target.proxy.changeHeaders = () => ({ 'x-amz-server-side-encryption': [] });
  const { code, lines } = await runImport(...everything);
  expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('--plain-text')]);
  expect(await contentOf(target.client, 'bucket')).toEqual([]);
  expect((await runImport(...everything, '--plain-text')).code).toBe(0);
  expect(await target.objects()).toEqual({ secret: 'secret' });
});

test('a target that ignores the request to encrypt sees only a few of many small objects', async () => {
  for (let at = 0; at < 30; at++)
    await source.client.put(source.object(`secret-${at}`), Buffer.from('secret'), { encryption: 'AES256' });
  target.proxy.changeHeaders = () => ({ 'x-amz-server-side-encryption': [] });
  expect((await runImport(...everything)).code).toBe(3);
  const written = target.proxy.asked.filter(({ method, target }) => method === 'PUT' && target.includes('secret-'));
  expect(written.length).toBeLessThanOrEqual(8);
  expect(await target.objects()).toEqual({});
});

test('a policy for everybody that the source restricts makes nothing public', async () => {
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/*' }];
  await source.client.putBucketSetting('bucket', 'policy', JSON.stringify({ Statement }));
  const block = '<RestrictPublicBuckets>true</RestrictPublicBuckets>';
  const document = `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`;
  await source.client.putBucketSetting('bucket', 'publicAccessBlock', document);
  await source.putObjects({ a: 'a' });
  expect((await runImport('--all-buckets')).last.settings).toEqual([{ setting: 'bucket policy', result: 'copied' }]);
  expect((await fetch(`${target.proxy.endpoint}/bucket/home/a`)).status).toBe(403);
});

test.each(['source', 'target'])('export refuses a policy of the %s that opens private repositories', async (side) => {
  const allow = (key: string) => {
    const Statement = [
      { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::bucket/${key}` },
    ];
    const { client } = side === 'source' ? source : target;
    return client.putBucketSetting('bucket', 'policy', JSON.stringify({ Statement }));
  };
  const to = ['--to-endpoint', target.proxy.endpoint, '--to-credentials', await target.credentialsFile()];
  const runExport = () => source.run('export', 's3://bucket', 's3://bucket', ...to);
  await source.client.put({ bucket: 'bucket', key: 'private/models/acme/next/weights' }, Buffer.from('secret'));
  await allow('*');
  expect(await runExport()).toMatchObject({ code: 3, err: expect.stringContaining('private repos') as unknown });
  expect(await contentOf(target.client, 'bucket')).toEqual([]);
  await allow('models/*');
  expect(await runExport()).toMatchObject({ code: 0, last: { copied: 1 } });
});
