/** Deletes a bucket's objects with the AWS CLI, and follows docs/operating/undo.md in the replica. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { S3 } from '@aws-sdk/client-s3';
import { expect, test } from 'vitest';
import { mapBounded } from '../../../src/base/async/promises.ts';
import { whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { awsEnvironment, pythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../support/run-command.ts';
import { customerKey } from '../../support/sdk-encryption.ts';
import { patiently, readCommands } from './operated-sites.ts';
import { startLocalPair } from './protected-pair.ts';

const Bucket = 'runs';
const secret = customerKey(randomBytes(32));
const page = await readCommands('undo.md');

/** Writes 100 objects below `data/`, and returns their keys. */
async function fill(s3: S3): Promise<string[]> {
  const plain = Array.from({ length: 96 }, (_, at) => `data/shard ${at}`);
  await mapBounded(plain, 16, (Key) => s3.putObject({ Bucket, Key, Body: Key }));
  const details = {
    Metadata: { step: '7' },
    Tagging: 'team=vision',
    ContentType: 'text/csv',
    CacheControl: 'no-cache',
  };
  await s3.putObject({ Bucket, Key: 'data/détails', Body: new Uint8Array(), ...details });
  await s3.putObject({ Bucket, Key: 'data/sse-s3', Body: randomBytes(100_000), ServerSideEncryption: 'AES256' });
  await s3.putObject({ Bucket, Key: 'data/sse-c', Body: randomBytes(100_000), ...secret });
  const Key = 'data/multipart';
  const { UploadId } = await s3.createMultipartUpload({ Bucket, Key, ServerSideEncryption: 'AES256' });
  const upload = async (bytes: number, at: number) => {
    const { ETag } = await s3.uploadPart({ Bucket, Key, UploadId, PartNumber: at + 1, Body: randomBytes(bytes) });
    return { PartNumber: at + 1, ETag };
  };
  const Parts = await Promise.all([5 << 20, 1_000].map(upload));
  await s3.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload: { Parts } });
  return [...plain, 'data/détails', 'data/sse-s3', 'data/sse-c', Key];
}

/** Returns everything that a client can learn about the objects, except their times. */
function describeAll(s3: S3, keys: readonly string[]) {
  return mapBounded(keys, 16, async (Key) => {
    const answer = await s3.getObject({ Bucket, Key, ChecksumMode: 'ENABLED', ...(Key.endsWith('sse-c') && secret) });
    const headers = {
      ...answer,
      Body: undefined,
      $metadata: undefined,
      LastModified: undefined,
      ReplicationStatus: undefined,
    };
    const tags = answer.TagCount === undefined ? [] : (await s3.getObjectTagging({ Bucket, Key })).TagSet;
    return { headers, tags, content: await answer.Body?.transformToString('base64') };
  });
}

const copyset = (site: TestSite, line: string) => runWithText([...line.split(/ +/), '--dir', site.directory]);

describeClient('awscli', await pythonTool('awscli'), ({ python }) => {
  test('`aws s3 rm --recursive` at the home is undone from the replica', async () => {
    await using cleanup = new AsyncDisposableStack();
    const folder = await mkdtemp(join(tmpdir(), 'copyset-undo-'));
    cleanup.defer(() => rm(folder, { recursive: true }));
    const masterKeyFile = join(folder, 'master-key');
    await runCommand(['encryption', 'create-master-key', masterKeyFile]);
    const settings = { masterKeyFile, volumes: 1, keepDeletedMs: 0, collectPeriodMs: 1_000 };
    const { east, west } = cleanup.use(await startJoinedSites(['east', 'west'], settings));
    const environment = awsEnvironment({ endpoint: east.server.endpoint, ...east.server.credentials });
    const aws = (...args: readonly string[]) => run(python, ['-m', 'awscli', 's3', ...args], environment);
    const [home, replica] = [east.client(), west.client()];
    const count = async (s3: S3) => (await s3.listObjectsV2({ Bucket })).KeyCount;
    await home.createBucket({ Bucket });
    await east.admin.replicateBucket({ bucket: Bucket, sites: ['west'] });
    await west.admin.setQuota({ bucket: Bucket, bytes: 1 << 30 });
    const keys = await fill(home);
    const before = await describeAll(home, keys);
    await expect.poll(() => count(replica), patiently).toBe(keys.length);
    await expect.poll(async () => (await west.admin.listReplication())[0]?.links[0]?.state, patiently).toBe('in-sync');

    expect(await aws('rm', '--recursive', 's3://runs/data/')).toMatchObject({ code: 0, err: '' });
    const status = async () => (await copyset(west, 'status')).out.replaceAll(/\s+/g, ' ');
    await expect.poll(status, patiently).toContain('Bucket runs has lost 100 of its 100 objects');
    expect(await status()).toContain('Keeping 100 deleted versions (5.2 MiB) of s3://runs for 1 d');
    expect(await west.admin.listBuckets()).toMatchObject([{ name: Bucket, usedBytes: 0 }]);
    expect((await copyset(east, 'undo s3://runs --since 1h')).err).toContain('Undo the deletes in site west');
    const [, remedy = ''] = /`copyset (undo s3:\/\/runs\/data\/ --since \S+) --dir /.exec(await status()) ?? [];

    // Only the replica has the data now, and the master key of the deleted objects is replaced.
    await expect.poll(async () => (await east.admin.status()).volumes[0]?.blocks, patiently).toBe(0);
    expect((await runCommand(['encryption', 'rotate', '--master-key-file', masterKeyFile])).code).toBe(0);
    expect((await Array.fromAsync(west.admin.rewrapKeys())).at(-1)).toMatchObject({ state: 'done', done: 2 });

    const [dryRun, real] = (page.get('Undo a delete') ?? []).map(({ line }) => line);
    expect((await copyset(west, dryRun ?? '')).out).toMatch(
      /would restore s3:\/\/runs\/data\/sse-c .*Would restore 100/s,
    );
    expect(await count(home)).toBe(0);
    expect(await copyset(west, remedy)).toMatchObject({ code: 0, out: 'Restored 100 versions (5.2 MiB).\n' });
    expect(await describeAll(home, keys)).toEqual(before);
    expect(await describeAll(replica, keys)).toEqual(before);
    expect((await copyset(west, real ?? '')).out).toContain('An earlier undo has restored 100 objects');
    expect(await status()).not.toContain('has lost');

    expect(await aws('rb', '--force', 's3://runs')).toMatchObject({ err: expect.stringContaining('`copyset undo`') });
    await expect.poll(status, patiently).toContain('has lost 100');
    const command = (section: string) => copyset(west, page.get(section)?.[0]?.line ?? '');
    expect((await command('Mass deletions')).out).toContain('no longer reports');
    const { lines } = await runCommand(['undo', 's3://runs/data/d', '--since', '1h', '--dir', west.directory]);
    expect(lines).toMatchObject([
      { key: 'data/détails', outcome: 'restored' },
      { isDone: true, restored: 1 },
    ]);
    expect((await command('Data that must be gone')).out).toContain('Gave up 200 deleted versions');
    expect((await copyset(west, real ?? '')).out).toContain('There is nothing to undo');
    expect(await count(replica)).toBe(1);
  });

  test.skipIf(whyNoEtcd())('`aws s3 rb --force` in a protected pair is undone from the standby', async () => {
    await using cleanup = new AsyncDisposableStack();
    const folder = await mkdtemp(join(tmpdir(), 'copyset-undo-'));
    cleanup.defer(() => rm(folder, { recursive: true }));
    const masterKeyFile = join(folder, 'master-key');
    await runCommand(['encryption', 'create-master-key', masterKeyFile]);
    const { east, west } = cleanup.use(await startLocalPair({ masterKeyFile, volumes: 1 }));
    const home = east.client();
    await home.createBucket({ Bucket });
    const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'AES256' as const } }];
    await home.putBucketEncryption({ Bucket, ServerSideEncryptionConfiguration: { Rules } });
    const keys = await fill(home);
    const before = await describeAll(home, keys);

    const environment = awsEnvironment({ endpoint: east.server.endpoint, ...east.server.credentials });
    const removal = await run(python, ['-m', 'awscli', 's3', 'rb', '--force', 's3://runs'], environment);
    expect(removal).toMatchObject({ code: 0, err: '' });
    const [line = '', renamed = ''] = (page.get('Bring back a bucket') ?? []).map((each) => each.line);
    expect((await copyset(west, renamed)).out).toContain('Brought back bucket old-runs. Restored 100 versions');
    expect((await copyset(west, line)).out).toBe('Brought back bucket runs. Restored 100 versions (5.2 MiB).\n');
    for (const client of [home, west.client()]) expect(await describeAll(client, keys)).toEqual(before);
    for (const name of [Bucket, 'old-runs'])
      expect(await home.putObject({ Bucket: name, Key: 'new', Body: 'x' })).toMatchObject({
        ServerSideEncryption: 'AES256',
      });
  });
});
