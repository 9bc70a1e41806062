import { readFile, writeFile } from 'node:fs/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { putInParts } from '../../../../test/support/put-in-parts.ts';
import { until } from '../../../../test/support/until.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { checksumOf } from '../../../clients/transfer/checksums.ts';
import { setQuota } from '../../../store/catalog/quotas.ts';
import { setVersioning } from './s3-objects.ts';

let source: CommandSandbox;
let target: CommandSandbox;
let keyFile: string;

beforeEach(async () => {
  [source, target] = await Promise.all([CommandSandbox.start(), CommandSandbox.start()]);
  await source.allowOnly('ListBucket', 'GetObject');
  keyFile = await source.credentialsFile();
});

afterEach(async () => {
  for (const box of [source, target]) await box[Symbol.asyncDispose]();
});

function runImport(...more: readonly string[]) {
  const from = ['--from-endpoint', source.proxy.endpoint, '--from-credentials', keyFile];
  return target.run('import', source.url(), target.url(), '--as-cache', ...from, ...more);
}

async function expectEqual(last = {}): Promise<void> {
  expect(await runImport()).toMatchObject({ code: 0, last: { asOf: expect.any(String), ...last } });
  expect(await target.objects()).toEqual(await source.objects());
}

async function expectFailure(last = {}): Promise<void> {
  const result = await runImport();
  expect(result).toMatchObject({ code: 3, last });
  expect(result.last).not.toHaveProperty('asOf');
}

/** The ETags of the source are then no MD5s. */
async function encryptSource(): Promise<void> {
  const rule =
    '<ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault>';
  const document = `<ServerSideEncryptionConfiguration><Rule>${rule}</Rule></ServerSideEncryptionConfiguration>`;
  await source.client.putBucketSetting('bucket', 'encryption', document);
}

const objectRequests = () => source.proxy.asked.filter((asked) => asked.target.startsWith('/bucket/home'));
const reads = () => objectRequests().filter(({ method }) => method === 'GET');
const unitBytes = 4096;
const contentOf = (seed: number) => seededRandom(seed).bytes(12 * unitBytes);

test('an unchanged source is only listed, and asOf is from before that listing', async () => {
  await target.allowOnly('ListBucket', 'GetObject', 'PutObject', 'DeleteObject');
  await source.putObjects({ a: 'a', b: 'b' });
  await expectEqual({ copied: 2 });
  source.proxy.asked.length = 0;
  const listedAtMs: number[] = [];
  source.proxy.before = async () => listedAtMs.push(systemClock.wallMs());
  const { last } = await runImport();
  expect(Date.parse(String(last.asOf))).toBeLessThanOrEqual(listedAtMs.at(-2) ?? 0);
  expect(objectRequests()).toEqual([]);
});

test.each(['a', 'new'])('a write of "%s" at the source during the run fails it', async (name) => {
  await source.putObjects({ a: 'old' });
  source.proxy.before = async () => reads().length === 1 && source.putObjects({ [name]: 'new' });
  await expectFailure({ state: 'failed' });
  source.proxy.before = undefined;
  await expectEqual();
});

test('a response with another ETag is not stored, and fails the run although the listings agree', async () => {
  await source.putObjects({ a: 'a' });
  source.proxy.changeHeaders = ({ method }) => (method === 'GET' ? { etag: '"other"' } : {});
  await expectFailure({ failed: 1 });
  expect(await target.objects()).toEqual({});
});

test('nothing is deleted that a client wrote, or whose absence the source does not confirm', async () => {
  await source.putObjects({ a: 'a' });
  await expectEqual();
  await source.client.delete(source.object('a'));
  expect((await runImport('--dry-run')).last).not.toHaveProperty('asOf');
  source.proxy.next(1, 'deny', ({ target }) => target.startsWith('/bucket/home/'));
  await expectFailure({ deleted: 0 });
  await target.putObjects({ notes: 'the only copy' });
  await expectFailure({ deleted: 1, foreign: 1 });
  expect(await target.objects()).toEqual({ notes: 'the only copy' });
});

test('a full quota blocks neither new objects nor replacements, even after a killed import', async () => {
  await setQuota(target.api.storage.context.kv, 'bucket', 13 * unitBytes, { clock: systemClock });
  const killed = { ...target.object('b'), uploadId: await target.client.createUpload(target.object('b')) };
  await target.client.uploadPart(killed, 1, contentOf(0));
  await target.client.createUpload(target.object('of a client'));
  for (const [seed, name] of ['b', 'b', 'a'].entries()) {
    await source.client.delete(source.object('b'));
    await putInParts(source.client, source.object(name), { content: contentOf(seed), unitBytes });
    await expectEqual({ copied: 1, openUpload: 1 });
  }
});

test('the last file goes before a shard that the source no longer has', async () => {
  await source.putObjects({ a: 'a', b: 'b', _SUCCESS: '' });
  await expectEqual();
  await source.client.delete(source.object('b'));
  target.proxy.next(1, 'full', (asked) => asked.method === 'DELETE' && asked.target.endsWith('/b'));
  await expectFailure();
  expect(await target.objects()).toEqual({ a: 'a', b: 'b' });
  await expectEqual();
});

test('a last file that the source has deleted goes, even if another deletion fails', async () => {
  await source.putObjects({ a: 'old', b: 'b', _SUCCESS: '' });
  await expectEqual();
  for (const name of ['b', '_SUCCESS']) await source.client.delete(source.object(name));
  await source.putObjects({ a: 'new' });
  source.proxy.next(1, 'deny', (asked) => asked.target.endsWith('/b'));
  await expectFailure();
  expect(await target.objects()).toEqual({ a: 'new', b: 'b' });
});

test("two equal reads do not outweigh the source's checksum", async () => {
  await encryptSource();
  await putInParts(source.client, source.object('a'), {
    content: contentOf(1),
    unitBytes,
    announced: { kind: 'crc32c', isComposite: false },
  });
  source.proxy.changeHeaders = () => ({ 'x-amz-checksum-crc32c': 'AAAAAA==' });
  await expectFailure({ failed: 1, bytesReadTwice: 0 });
});

test('a key needs no access to tags while the mark fits into the metadata', async () => {
  await target.allowOnly('ListBucket', 'GetObject', 'PutObject', 'DeleteObject');
  const headers = { metadata: { notes: 'x'.repeat(1700) } };
  for (const text of ['old', 'new']) {
    await source.client.put(source.object('a'), Buffer.from(text), { headers });
    await expectEqual();
  }
});

test('an object with full metadata keeps it, and is refreshed and deleted', async () => {
  const headers = { metadata: { notes: 'x'.repeat(2040) } };
  for (const text of ['old', 'new']) {
    await source.client.put(source.object('a'), Buffer.from(text), { headers });
    await expectEqual({ copied: 1 });
  }
  expect(await target.client.head(target.object('a'))).toMatchObject({ headers });
  await source.client.delete(source.object('a'));
  await expectEqual({ deleted: 1 });
});

test('imports of one prefix run one at a time, so the source sends each object once', async () => {
  await source.putObjects({ a: 'a' });
  const attempts = () => target.proxy.asked.filter(({ method }) => method === 'POST').length;
  source.proxy.before = async () => reads().length > 0 && until('all imports ask for the lock', () => attempts() >= 3);
  await Promise.all([expectEqual(), expectEqual(), expectEqual()]);
  expect(reads()).toHaveLength(1);
});

test('an encrypted object is read twice only if the source has no checksum', async () => {
  await encryptSource();
  const content = contentOf(1);
  await source.client.put(source.object('whole'), content, { checksum: await checksumOf('sha256', [content]) });
  for (const isComposite of [true, false]) {
    const announced = { kind: 'crc32c', isComposite } as const;
    await putInParts(source.client, source.object(`parts-${isComposite}`), { content, unitBytes, announced });
  }
  await expectEqual({ bytesReadTwice: 0 });
  expect(reads()).toHaveLength(7);
  await source.putObjects({ unchecked: content });
  await putInParts(source.client, source.object('unchecked parts'), { content, unitBytes });
  source.proxy.changeHeaders = () => ({ 'x-amz-checksum-crc64nvme': '' });
  await expectEqual({ bytesReadTwice: 2 * content.length });
});

test('a key that stops working is read again from its file', async () => {
  await source.putObjects({ a: 'a' });
  const valid = await readFile(keyFile);
  await writeFile(keyFile, 'aws_access_key_id = expired\naws_secret_access_key = expired\n');
  source.proxy.before = async () => source.proxy.asked.length === 1 && writeFile(keyFile, valid);
  await expectEqual();
});

test('unfit sources and buckets are refused, but rules for other prefixes are not', async () => {
  const refusal = (text: string) => ({ code: 2, err: expect.stringContaining(text) });
  const expire = (prefix: string) => {
    const expiration = '<Expiration><Days>9</Days></Expiration>';
    const rule = `<Filter><Prefix>${prefix}</Prefix></Filter><Status>Enabled</Status>${expiration}`;
    return target.client.putBucketSetting(
      'bucket',
      'lifecycle',
      `<LifecycleConfiguration><Rule>${rule}</Rule></LifecycleConfiguration>`,
    );
  };
  const keep = (pattern: string) => target.client.changeCheckpointRules('bucket', { put: { pattern, keep: 3 } });
  expect(await target.run('import', 'hdfs://host:1/a', target.url(), '--as-cache')).toMatchObject(refusal('HDFS'));
  expect(await runImport('--all-buckets')).toMatchObject(refusal('--all-buckets'));
  await expire('other/');
  await keep('other/*/');
  await expectEqual();
  await keep('*/');
  expect(await runImport()).toMatchObject(refusal('--keep'));
  await expire('home/logs/');
  expect(await runImport()).toMatchObject(refusal('lifecycle'));
  await setVersioning(target.client, 'bucket', 'Suspended');
  expect(await runImport()).toMatchObject(refusal('versioning'));
});
