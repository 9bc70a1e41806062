/** Two server processes write to the same buckets through the AWS SDK, while the link between them is cut. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { GiB } from '../../../src/base/units.ts';
import type { Conflict } from '../../../src/contracts/admin/conflict-service.ts';
import { remedyByHand } from '../../support/advice.ts';
import { type LinkedSite, startLinkedSites } from '../../support/linked-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { SlowLink } from '../../support/slow-link.ts';

type Site = LinkedSite & { readonly s3: S3 };
type ListedConflict = Conflict & { readonly restore: string; readonly dismiss: string };

const running = new AsyncDisposableStack();
const link = running.use(new SlowLink({ bytesPerSecond: GiB, delayMs: 1 }));
const patiently = { timeout: 30_000, interval: 100 };
const buckets = ['plain', 'versioned'];
let a: Site;
let b: Site;

/** Runs a command line in which words may be in single quotes. Returns what a pipe or a terminal receives. */
async function run({ dir }: Site, line: string, isTerminal = false): Promise<string> {
  const words = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
  const { accessKeyId, secretAccessKey } = a.dev.ready;
  const environment = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, COPYSET_DIR: dir };
  const { code, out, err } = await runWithText(words.slice(1), environment, isTerminal);
  if (code !== 0 && words[1] !== 'status') throw new Error(`${line} ended with ${code}: ${err}`);
  return out;
}

async function conflictsIn(site: Site, where = ''): Promise<ListedConflict[]> {
  const lines = (await run(site, `copyset conflicts ${where}`)).split('\n').filter((line) => line !== '');
  return lines.map((line) => JSON.parse(line) as ListedConflict);
}

async function read({ s3 }: Site, Bucket: string, Key: string, VersionId?: string): Promise<string | undefined> {
  return await (await s3.getObject({ Bucket, Key, VersionId })).Body?.transformToString();
}

/** Lists the versions with one request for each. */
async function versionsIn({ s3 }: Site, Bucket: string, Prefix = ''): Promise<string[]> {
  const found: string[] = [];
  for (let marker = {}; ;) {
    const page = await s3.listObjectVersions({ Bucket, Prefix, MaxKeys: 1, ...marker });
    for (const { Key, VersionId } of [...(page.Versions ?? []), ...(page.DeleteMarkers ?? [])])
      found.push(`${Key} ${VersionId}`);
    if (page.IsTruncated !== true) return found;
    marker = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
  }
}

beforeAll(async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-multi-primary-'));
  running.defer(() => rm(folder, { recursive: true, maxRetries: 5 }));
  const { home, replica } = running.use(await startLinkedSites(folder, link, []));
  const { accessKeyId, secretAccessKey } = home.dev.ready;
  const settings = { region: 'us-east-1', credentials: { accessKeyId, secretAccessKey }, forcePathStyle: true };
  const connect = (site: LinkedSite) => {
    const s3 = new S3({ ...settings, endpoint: site.dev.ready.endpoint, maxAttempts: 1 });
    running.defer(() => s3.destroy());
    return { ...site, s3 };
  };
  a = connect(home);
  b = connect(replica);
  for (const Bucket of buckets) await a.s3.createBucket({ Bucket });
  await a.s3.putBucketVersioning({ Bucket: 'versioned', VersioningConfiguration: { Status: 'Enabled' } });
  for (const Bucket of buckets) await a.s3.putObject({ Bucket, Key: 'old', Body: 'old' });
  const replicate = (bucket: string) => run(a, `copyset bucket replicate ${bucket} --sites replica --multi-primary`);
  await Promise.all(buckets.map(replicate));
}, 180_000);
afterAll(() => running.disposeAsync());

test('an upload may use both sites, and conditional writes exclude each other', async () => {
  const object = { Bucket: 'plain', Key: 'parts' };
  const upload = { ...object, UploadId: (await b.s3.createMultipartUpload(object)).UploadId };
  const { ETag } = await a.s3.uploadPart({ ...upload, PartNumber: 1, Body: 'part' });
  const completion = { ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } };
  await expect(a.s3.completeMultipartUpload({ ...completion, IfNoneMatch: '*' })).rejects.toThrow('home site home');
  await a.s3.completeMultipartUpload(completion);
  expect(await read(a, 'plain', 'parts')).toBe('part');
  expect(await run(b, 'copyset wait s3://plain/parts', true)).toContain('is durable in home, replica');

  const lock = { Bucket: 'plain', Key: 'lock', IfNoneMatch: '*' };
  const results = await Promise.allSettled([a, b].map(({ s3, name }) => s3.putObject({ ...lock, Body: name })));
  expect(results.map(({ status }) => status).toSorted()).toEqual(['fulfilled', 'rejected']);
  await b.s3.putObject({ Bucket: 'plain', Key: 'fresh', Body: 'x' });
  await expect(b.s3.putObject({ ...lock, Key: 'fresh', Body: 'y' })).rejects.toHaveProperty(
    'name',
    'PreconditionFailed',
  );
});

test('both sites write during a partition, and their conflicts can be resolved afterwards', async () => {
  link.cut('reset');
  for (const Bucket of buckets) {
    for (const Key of ['a b', 'dismissed'])
      for (const { s3, name } of [a, b]) await s3.putObject({ Bucket, Key, Body: name });
    await a.s3.deleteObject({ Bucket, Key: 'old' });
    await b.s3.putObject({ Bucket, Key: 'old', Body: 'new' });
  }
  const unavailable = { $metadata: { httpStatusCode: 503 }, message: expect.stringContaining('site home') };
  const Delete = { Objects: [{ Key: 'dismissed', ETag: '*' }] };
  await Promise.all([
    expect(b.s3.putObject({ Bucket: 'plain', Key: 'x', Body: 'x', IfNoneMatch: '*' })).rejects.toMatchObject(
      unavailable,
    ),
    expect(b.s3.deleteObjects({ Bucket: 'plain', Delete })).rejects.toMatchObject(unavailable),
  ]);
  link.heal();

  for (const site of [a, b]) await expect.poll(() => conflictsIn(site), patiently).toHaveLength(5);
  for (const bucket of buckets) {
    await expect.poll(async () => [await read(a, bucket, 'old'), await read(b, bucket, 'old')]).toEqual(['new', 'new']);
    expect(await versionsIn(a, bucket)).toEqual(await versionsIn(b, bucket));
  }
  const conflicts = await conflictsIn(a);
  const { other } = conflicts[0] as ListedConflict;
  expect(conflicts[0]).toMatchObject({ key: 'a b', winner: { site: 'replica' }, other: { site: 'home', bytes: 4 } });
  expect(await versionsIn(b, 'plain', 'a')).toEqual(['a b null', `a b ${other.versionId}`]);
  expect((await b.s3.listObjectsV2({ Bucket: 'plain', Prefix: 'a' })).KeyCount).toBe(1);
  const hidden = await b.s3.getObject({ Bucket: 'plain', Key: 'a b', VersionId: other.versionId });
  expect([hidden.VersionId, await hidden.Body?.transformToString()]).toEqual([other.versionId, 'home']);
  expect(await run(b, 'copyset conflicts s3://plain/a', true)).toMatch(/^s3:\/\/plain\/a b\n.*\n +winner +replica /);
  await expect.poll(() => run(b, 'copyset status', true)).toContain('Bucket versioned has 3 conflicts');
  const metrics = async () => await (await fetch(`${a.dev.ready.metrics}/metrics`)).text();
  await expect.poll(metrics).toContain('copyset_issue{bucket="plain",code="replication.conflicts"');

  await remedyByHand('replication.conflicts', b.dir, async () => {
    for (const { key, restore, dismiss } of conflicts) await run(b, key === 'dismissed' ? dismiss : restore);
  });
  for (const site of [a, b]) {
    await expect.poll(() => conflictsIn(site), patiently).toEqual([]);
    for (const bucket of buckets)
      expect([await read(site, bucket, 'a b'), await read(site, bucket, 'dismissed')]).toEqual(['home', 'replica']);
    await expect(read(site, 'versioned', 'old')).rejects.toHaveProperty('name', 'NoSuchKey');
  }
}, 180_000);
