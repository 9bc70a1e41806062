import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { contentOf } from '../../../../test/support/bucket-content.ts';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { type CommandResult, runCommand } from '../../../../test/support/run-command.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom } from '../../../base/random.ts';
import { KiB } from '../../../base/units.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { maxSmallBytes } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import { createOutput } from '../../../clients/terminal/print.ts';
import type { ImportSource } from '../../../clients/transfer/source.ts';
import type { ByteRange } from '../../../clients/transfer/transfer.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import { contextOf } from '../transfer/run-transfers.ts';
import type { SettingResult } from './copy-settings.ts';
import { Findings } from './findings.ts';
import type { Locks } from './import-job.ts';
import { importObjects } from './import-objects.ts';
import { openS3Source, setVersioning, versioningOf } from './s3-objects.ts';
import { createListingFile } from './sorted-listing.ts';

const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
/** A store in memory accepts parts of less than 5 MiB. */
const partBytes = 128 * KiB;
const large = seededRandom(5).bytes(2 * partBytes + 7);

let apis: TestS3Api[];
let source: S3Client;
let target: S3Client;
let folder: string;
let bucket = '';
let number = 0;

const endpointOf = ({ server }: TestS3Api) => `http://127.0.0.1:${server.address.port}`;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-import-test-'));
  await writeFile(
    join(folder, 'keys'),
    `[default]\naws_access_key_id = ${testKey.accessKeyId}\naws_secret_access_key = ${testKey.secretAccessKey}\n`,
  );
  apis = await Promise.all([startTestS3Api(), startTestS3Api()]);
  const [from, to] = apis.map((api) =>
    openS3Client({
      endpoint: endpointOf(api),
      credentials: testKey,
      clock: systemClock,
      random: seededRandom(1),
      userAgent: 'copyset-import', // ETags like those of AWS and MinIO
    }),
  );
  source = from as S3Client;
  target = to as S3Client;
});

afterAll(async () => {
  for (const client of [source, target]) client.close();
  for (const { server } of apis) await server.abort();
  await rm(folder, { recursive: true });
});

beforeEach(async () => {
  number += 1;
  bucket = `bucket-${number}`;
  await source.createBucket(bucket);
});

const run = (...args: readonly string[]) => runFrom(endpointOf(apis[0] as TestS3Api), ...args);

function runFrom(from: string, ...args: readonly string[]): Promise<CommandResult> {
  const to = endpointOf(apis[1] as TestS3Api);
  const ends = ['--from-endpoint', from, '--from-credentials', join(folder, 'keys'), '--endpoint', to];
  return runCommand(['import', ...args, ...ends], { XDG_STATE_HOME: join(folder, 'state') });
}

const importBucket = (...more: readonly string[]) => run(`s3://${bucket}`, `s3://${bucket}`, ...more);
const at = (key: string) => ({ bucket, key });

async function expectEqual(): Promise<void> {
  expect(await contentOf(target, bucket)).toEqual(await contentOf(source, bucket));
}

test('versions, delete markers, headers and tags are kept, and a second run copies only changes', async () => {
  await source.put(at('a'), utf8('before versioning'));
  await source.putBucketSetting(bucket, 'versioning', versioning);
  const headers = { contentType: 'text/plain', cacheControl: 'no-store', expires: 'never', metadata: { owner: 'Zoë' } };
  await source.put(at('a'), utf8('one'), { headers, tags: { stage: 'raw' } });
  await source.put(at('a'), utf8('two'));
  await source.put(at('a'), utf8('two'));
  await source.put(at('a/b'), utf8(''));
  await source.put(at('a-b'), utf8('x'));
  await source.delete(at('a-b'));
  await source.put(at('ü \u2028/..//'), utf8('y'));
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 4, unchanged: 0, failed: 0 } });
  await expectEqual();
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 0, unchanged: 4, retagged: 0 } });

  await source.put(at('a-b'), utf8('back'));
  await source.delete(at('a'));
  const [oldest] = (await Array.fromAsync(source.listVersions(bucket, { prefix: 'a' })))
    .flatMap(({ objects }) => objects)
    .slice(-2);
  await source.putTags(at('ü \u2028/..//'), { stage: 'final' });
  expect(oldest).toBeDefined();
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 2, unchanged: 2, retagged: 1 } });
  await expectEqual();
});

test('deletions are reported, and repeated with --delete', async () => {
  await source.put(at('stays'), utf8('1'));
  await source.put(at('goes'), utf8('2'));
  await importBucket();
  await target.put(at('of a client'), utf8('3'));
  await target.copy(at('goes'), at('copied by a client'));
  await source.delete(at('goes'));
  expect(await importBucket()).toMatchObject({ code: 0, last: { gone: 1, deleted: 0 } });
  expect(await target.head(at('goes'))).toMatchObject({ bytes: 1 });
  expect(await importBucket('--delete')).toMatchObject({ code: 0, last: { gone: 0, deleted: 1 } });
  const [page] = await Array.fromAsync(target.list(bucket));
  expect(page?.objects.map(({ key }) => key)).toEqual([
    '.copyset/imported',
    'copied by a client',
    'of a client',
    'stays',
  ]);
});

test('old versions that the source deleted are deleted with --delete', async () => {
  await source.putBucketSetting(bucket, 'versioning', versioning);
  for (const text of ['1', '2', '3']) await source.put(at('a'), utf8(text));
  await source.put(at('b'), utf8('x'));
  await source.delete(at('b'));
  await importBucket();
  const versions = (await Array.fromAsync(source.listVersions(bucket))).flatMap(({ objects }) => objects);
  for (const { key, versionId } of versions.filter((_, index) => index !== 1))
    await source.delete(at(key), { versionId });
  await source.put(at('a'), utf8('4'));
  expect(await importBucket('--delete')).toMatchObject({ code: 0, last: { copied: 1, deleted: 2 } });
  await expectEqual();
});

test('what clients wrote in the target is kept and reported, unless --overwrite is given', async () => {
  for (const key of ['both', 'target']) await source.put(at(key), utf8('old'));
  await importBucket();
  for (const key of ['both', 'target']) await target.put(at(key), utf8('by a client'));
  await source.put(at('both'), utf8('newer'));
  const second = await importBucket();
  expect(second).toMatchObject({ code: 3, last: { copied: 0, conflict: 2 } });
  expect(await target.head(at('both'))).toMatchObject({ bytes: 11 });
  expect(await importBucket('--overwrite')).toMatchObject({ code: 0, last: { overwritten: 2 } });
  await expectEqual();
});

test('an edit by a client that keeps the metadata is neither replaced nor deleted', async () => {
  const keys = ['changed', 'gone', 'longer'];
  for (const key of keys) await source.put(at(key), utf8('old'));
  await importBucket();
  const endpoint = endpointOf(apis[1] as TestS3Api);
  const client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
  for (const key of keys) {
    const { headers } = await target.head(at(key));
    // `target` can write the field, as any client of another service can
    await (key === 'longer'
      ? target.put(at(key), utf8('longer'), { headers })
      : client.put(at(key), utf8('new'), { headers }));
  }
  client.close();
  await source.put(at('changed'), utf8('at the source'));
  await source.delete(at('gone'));
  const before = await contentOf(target, bucket);
  expect(await importBucket('--delete')).toMatchObject({ code: 3, last: { copied: 0, conflict: 2, deleted: 0 } });
  expect(await contentOf(target, bucket)).toEqual(before);
});

test('--delete keeps what was imported from another place', async () => {
  await source.put(at('a'), utf8('a'));
  await importBucket();
  expect(await run(`s3://${bucket}/typo`, `s3://${bucket}`, '--delete')).toMatchObject({ last: { deleted: 0 } });
  await expectEqual();
});

test('what was imported from another server is neither deleted nor replaced', async () => {
  await using other = await CommandSandbox.start();
  await other.client.createBucket(bucket);
  for (const key of ['both', 'other']) await other.client.put(at(key), utf8('from the other server'));
  const importOther = (endpoint: string) => runFrom(endpoint, `s3://${bucket}`, `s3://${bucket}`, '--delete');
  await importOther(other.proxy.endpoint);
  const before = await contentOf(target, bucket);
  await source.put(at('both'), utf8('from the first server'));
  expect(await importBucket('--delete')).toMatchObject({ code: 3, last: { conflict: 1, deleted: 0 } });
  expect(await contentOf(target, bucket)).toEqual(before);
  expect(await importOther(endpointOf(other.api))).toMatchObject({ code: 0, last: { unchanged: 2 } });
});

test('a change of the versioning in the target stays, and one at the source is copied', async () => {
  const importAndRead = async (...more: string[]) => {
    const { last } = await importBucket(...more);
    return [await versioningOf(target, bucket), (last.settings as SettingResult[]).map(({ result }) => result).join()];
  };
  await setVersioning(source, bucket, 'Suspended');
  expect(await importAndRead()).toEqual(['Suspended', 'copied']);
  expect(await importAndRead()).toEqual(['Suspended', '']);
  await setVersioning(target, bucket, 'Enabled');
  expect(await importAndRead()).toEqual(['Enabled', 'not copied']);
  expect(await importAndRead('--overwrite')).toEqual(['Suspended', 'copied']);
  await setVersioning(source, bucket, 'Enabled');
  expect(await importAndRead()).toEqual(['Enabled', 'copied']);
  await setVersioning(target, bucket, 'Suspended');
  expect(await importAndRead()).toEqual(['Suspended', 'not copied']);
});

test('versioning that an interrupted import has enabled is suspended by the next one', async () => {
  await using from = await CommandSandbox.start();
  await setVersioning(from.client, 'bucket', 'Suspended');
  const runImport = () => runFrom(from.proxy.endpoint, 's3://bucket', `s3://${bucket}`);
  from.proxy.next(1, 'deny', (asked) => asked.target.includes('versions'));
  await runImport();
  expect(await versioningOf(target, bucket)).toBe('Enabled');
  await runImport();
  expect(await versioningOf(target, bucket)).toBe('Suspended');
});

test('a setting that both sides had does not come back after it was deleted in the target', async () => {
  const tags = '<Tagging><TagSet><Tag><Key>team</Key><Value>vision</Value></Tag></TagSet></Tagging>';
  await target.createBucket(bucket);
  for (const client of [source, target]) await client.putBucketSetting(bucket, 'tagging', tags);
  await importBucket();
  await target.putBucketSetting(bucket, 'tagging', undefined);
  expect((await importBucket()).last.settings).toMatchObject([{ setting: 'tags', result: 'not copied' }]);
});

test('an object that was undeleted at the source is reported, and restored with --overwrite', async () => {
  await source.putBucketSetting(bucket, 'versioning', versioning);
  await source.put(at('a'), utf8('a'));
  await source.delete(at('a'));
  await importBucket();
  const [page] = await Array.fromAsync(source.listVersions(bucket));
  await source.delete(at('a'), { versionId: page?.objects[0]?.versionId as string });
  expect(await importBucket()).toMatchObject({ last: { hidden: 1 } });
  expect(await importBucket('--overwrite')).toMatchObject({ last: { overwritten: 1 } });
  await expectEqual();
});

test('settings of the bucket are copied; those that the store does not have are named', async () => {
  const policy = (name: string) =>
    JSON.stringify({
      Version: '2012-10-17',
      Statement: [{ Effect: 'Allow', Principal: '*', Action: ['s3:GetObject'], Resource: [`arn:aws:s3:::${name}/*`] }],
    });
  await source.putBucketSetting(bucket, 'policy', policy(bucket));
  const tags = '<Tagging><TagSet><Tag><Key>team</Key><Value>vision</Value></Tag></TagSet></Tagging>';
  await source.putBucketSetting(bucket, 'tagging', tags);
  const rule = '<Rule><Filter/><Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>';
  await source.putBucketSetting(bucket, 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
  const { last } = await run(`s3://${bucket}`, 's3://renamed');
  expect(last.settings).toEqual([
    { setting: 'tags', result: 'copied' },
    { setting: 'bucket policy', result: 'copied' },
    { setting: 'lifecycle rules', result: 'copied' },
  ]);
  expect(JSON.parse((await target.getBucketSetting('renamed', 'policy')) ?? '')).toEqual(JSON.parse(policy('renamed')));
  await target.putBucketSetting('renamed', 'policy', policy('renamed').replace('GetObject', 'PutObject'));
  expect((await run(`s3://${bucket}`, 's3://renamed')).last.settings).toMatchObject([{ result: 'not copied' }]);
});

const encryptedWith = (algorithm: string) =>
  '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>' +
  `<SSEAlgorithm>${algorithm}</SSEAlgorithm>` +
  '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';

test('the objects of an encrypted bucket are stored encrypted, and the target keeps its own default', async () => {
  await source.putBucketSetting(bucket, 'encryption', encryptedWith('aws:kms'));
  await source.put(at('a'), utf8('secret'));
  const settings = [{ setting: 'default encryption', result: 'copied' }];
  expect(await importBucket()).toMatchObject({ code: 0, last: { settings } });
  expect(await target.head(at('a'))).toMatchObject({ encryption: 'AES256' });
  await target.putBucketSetting(bucket, 'encryption', encryptedWith('aws:kms'));
  await source.put(at('b'), utf8('secret'));
  expect(await importBucket('--overwrite')).toMatchObject({ code: 0, last: { settings: [] } });
  expect(await target.head(at('b'))).toMatchObject({ encryption: 'aws:kms' });
});

const lockedWith = (rule = '') =>
  `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;

async function lockSource(): Promise<void> {
  await source.putBucketSetting(bucket, 'versioning', versioning);
  await source.putBucketSetting(bucket, 'object-lock', lockedWith());
}

test('lifecycle rules are not copied without the locks that hold them back', async () => {
  await lockSource();
  const expiration = '<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>';
  const rule = `<Rule><Filter/><Status>Enabled</Status>${expiration}</Rule>`;
  await source.putBucketSetting(bucket, 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
  expect((await importBucket('--current-only')).last.settings).toMatchObject([
    { setting: 'object lock', result: 'not copied' },
    { setting: 'lifecycle rules', result: 'not copied' },
  ]);
  expect(await target.getBucketSetting(bucket, 'lifecycle')).toBeUndefined();
  expect((await importBucket()).last.settings).toMatchObject([
    { setting: 'object lock', result: 'copied' },
    { setting: 'lifecycle rules', result: 'copied' },
  ]);
});

test('an import into a prefix neither turns object lock on for the whole bucket, nor drops the locks', async () => {
  await lockSource();
  await source.put(at('a'), utf8('a'));
  const { code, err } = await run(`s3://${bucket}`, `s3://${bucket}/part`);
  expect([code, err]).toEqual([3, expect.stringContaining('--current-only copies the current objects without')]);
  expect(await contentOf(target, bucket)).toEqual([]);
  expect(await target.getBucketSetting(bucket, 'object-lock')).toBeUndefined();
});

test('later imports extend locks and add holds, but weaken none', async () => {
  const until = (year: number) => ({ retention: { mode: 'GOVERNANCE', untilMs: Date.UTC(year) } }) as const;
  await lockSource();
  for (const key of ['extended', 'stricter']) {
    await source.put(at(key), utf8(key));
    await source.addLock(at(key), until(2090));
  }
  await importBucket();
  const [extended, stricter] = [2091, 2092].map((year) => ({ ...until(year), hasLegalHold: true }));
  await source.addLock(at('extended'), extended ?? {});
  await target.addLock(at('stricter'), stricter ?? {});
  const last = { copied: 0, governance: 1, legalHold: 1, otherLock: 1 };
  expect(await importBucket('--dry-run')).toMatchObject({ code: 0, last });
  expect(await target.getLock(at('extended'))).toEqual(until(2090));
  expect(await importBucket('--overwrite')).toMatchObject({ code: 0, last });
  expect(await target.getLock(at('extended'))).toEqual(extended);
  expect(await target.getLock(at('stricter'))).toEqual(stricter);
});

test('a dry run changes nothing', async () => {
  await source.put(at('a'), utf8('123'));
  expect(await importBucket('--dry-run')).toMatchObject({ code: 0, last: { dryRun: true, copied: 1, copiedBytes: 3 } });
  await expect(target.headBucket(bucket)).rejects.toMatchObject({ code: 'not_found' });
});

/** Runs an import that calls `onRead` before it reads from the source. */
async function importHooked(onRead: (name: string, range: ByteRange) => unknown, from = source, locks?: Locks) {
  const terminal = { outIsTerminal: false, errIsTerminal: false, environment: {}, outBytes: async () => undefined };
  const context = { terminal: { ...terminal, err: String, out: String } };
  const output = createOutput(context.terminal, true);
  const progress = new TransferProgress({ output }, systemClock);
  const findings = new Findings({ output });
  const connection = { ...target, endpoint: endpointOf(apis[1] as TestS3Api), [Symbol.dispose]: () => undefined };
  const options = { parallel: 1, partBytes, stateDir: join(folder, 'state/copyset') };
  const transfer = contextOf(options, connection, progress);
  const sourceEnd = { ...from, endpoint: endpointOf(apis[0] as TestS3Api) };
  const opened = openS3Source(
    sourceEnd,
    { kind: 'remote', bucket, key: '' },
    { versioning: 'never', hasMd5Etags: false },
  );
  const hooked: ImportSource = {
    ...opened,
    describe: async (name, version) => {
      if (version.bytes <= maxSmallBytes) await onRead(name, { from: 0, to: version.bytes });
      return await opened.describe(name, version);
    },
    read: async function* (name, version, range) {
      await onRead(name, range);
      yield* opened.read(name, version, range);
    },
  };
  await target.createBucket(bucket);
  await using listing = await createListingFile();
  const flags = { delete: false, overwrite: false, dryRun: false };
  const to = { kind: 'remote', bucket, key: '' } as const;
  await importObjects(
    {
      source: hooked,
      target: to,
      targetState: 'without versions',
      options: flags,
      transfer,
      progress,
      findings,
      locks,
    },
    listing,
  );
  return { totals: progress.totals, counts: findings.counts() };
}

test('what changes at the source during the import is reported, and copied by the next one', async () => {
  for (const key of ['a', 'b', 'c', 'd']) await source.put(at(key), utf8(key));
  const change = async (name: string) => {
    if (name !== 'b') return;
    await source.put(at('a'), utf8('changed after its copy'));
    await source.put(at('0'), utf8('new'));
    await source.delete(at('c'));
    await source.put(at('d'), utf8('changed before its copy'));
  };
  const { totals, counts } = await importHooked(change);
  expect(totals).toMatchObject({ copied: 2, failed: 0 });
  expect(counts).toMatchObject({ addedMeanwhile: 1, changedMeanwhile: 2, deletedMeanwhile: 1, conflict: 0 });
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 3, unchanged: 1, changedMeanwhile: 0 } });
  await expectEqual();
});

test('what clients write in the target during the import is kept', async () => {
  await source.put(at('a'), utf8('a'));
  const { counts } = await importHooked(() => target.put(at('a'), utf8('by a client')));
  expect(counts).toMatchObject({ conflict: 1 });
  expect(await target.head(at('a'))).toMatchObject({ bytes: 11 });
});

async function putParts(numbers: readonly number[]): Promise<string> {
  const upload = { ...at('large'), uploadId: await source.createUpload(at('large')) };
  const parts = [large.subarray(0, partBytes), large.subarray(partBytes, 2 * partBytes), large.subarray(2 * partBytes)];
  const done: { number: number; etag: string }[] = [];
  for (const [index, number] of numbers.entries())
    done.push({ number, etag: await source.uploadPart(upload, number, parts[index] as Uint8Array) });
  return source.completeUpload(upload, done);
}

test('an interrupted copy gets the lock that its source has got meanwhile', async () => {
  await putParts([1, 2, 3]);
  await importHooked((_, { from }) => {
    if (from === partBytes) throw new CopysetError('request.invalid', 'the source is broken');
  });
  await target.putBucketSetting(
    bucket,
    'versioning',
    '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
  );
  await target.putBucketSetting(bucket, 'object-lock', lockedWith());
  await importHooked(() => undefined, source, { read: async () => ({ hasLegalHold: true }), isOnInTarget: true });
  expect(await target.getLock(at('large'))).toMatchObject({ hasLegalHold: true });
});

test('a multipart object keeps its ETag and its parts, and continues with those that were copied', async () => {
  const etag = await putParts([1, 2, 3]);
  const first = await importHooked((_, { from }) => {
    if (from === partBytes) throw new CopysetError('request.invalid', 'the source is broken');
  });
  expect(first.totals).toMatchObject({ copied: 0, failed: 1 });
  const { lines } = await importBucket();
  expect(lines.find(({ state }) => state === 'copied')).toMatchObject({ resumedBytes: partBytes });
  expect(await target.head(at('large'))).toMatchObject({ etag, bytes: large.byteLength });
  expect(await target.head(at('large'), { part: 3 })).toMatchObject({ bytes: large.byteLength - 2 * partBytes });
  await expectEqual();
});

test('an object with an empty last part is copied, and so is one with more than 16 KiB of headers', async () => {
  const upload = { ...at('large'), uploadId: await source.createUpload(at('large')) };
  const bodies = [large, new Uint8Array(0)];
  const parts = await Promise.all(
    bodies.map(async (body, index) => ({ number: index + 1, etag: await source.uploadPart(upload, index + 1, body) })),
  );
  await source.completeUpload(upload, parts);
  const long = 'x'.repeat(4 * KiB);
  const headers = { contentType: long, cacheControl: long, contentDisposition: long, contentLanguage: long };
  await source.put(at('described'), utf8('text'), { headers });
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 2, failed: 0 } });
  await expectEqual();
});

test('a multipart object without part 2 is copied', async () => {
  await putParts([1, 3, 4]);
  // Copyset numbers the parts of a complete object again, MinIO does not
  const numbers = new Map([1, 3, 4].map((number, index) => [number, index + 1]));
  const head: S3Client['head'] = (path, { part, ...options } = {}) =>
    source.head(path, { ...options, ...(part && { part: numbers.get(part) ?? 10_000 }) });
  const { totals } = await importHooked(() => undefined, { ...source, head });
  expect(totals).toMatchObject({ copied: 1, failed: 0 });
  const copied = await Array.fromAsync((await target.get(at('large'))).chunks);
  expect(Buffer.compare(Buffer.concat(copied), large)).toBe(0);
  expect(await importBucket()).toMatchObject({ code: 0, last: { copied: 0, unchanged: 1 } });
});
