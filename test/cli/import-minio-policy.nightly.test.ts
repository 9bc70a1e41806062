/** Imports bucket policies from a real MinIO, and asks both stores what they allow. */
import { expect, onTestFinished, test } from 'vitest';
import { minio, serviceKey, startS3Service } from '../../tools/engines/s3-services.ts';
import { describeClient } from '../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../project/deploy/conda.ts';
import { S3Client, type S3Target } from '../support/client.ts';
import { CommandSandbox } from '../support/command-sandbox.ts';
import { testKey } from '../support/s3-api.ts';
import { UnrulyProxy } from '../support/unruly-proxy.ts';

const statement = (Effect: string, Action: string, pattern: string, more = {}) => ({
  Effect,
  Principal: { AWS: ['*'] },
  Action: [`s3:${Action}`],
  Resource: [`arn:aws:s3:::${pattern}`],
  ...more,
});
const read = statement('Allow', 'GetObject', 'BUCKET/*');
const withoutRights = { Effect: 'Allow', Action: 's3:ListAllMyBuckets', Resource: '*' };
const byReferer = (operator: string) => ({ Condition: { [operator]: { 'aws:Referer': [''] } } });
const targets = ['/open', '/secret', '/secret?versionId=null', '?list-type=2', '?list-type=2&prefix=open'];

/** Each case has its statements, and the targets that strangers may get. */
const minioPolicies: Readonly<Record<string, readonly [readonly object[], readonly string[]]>> = {
  'deny-all': [[statement('Deny', '*', 'BUCKET*')], []],
  'allow-all': [[statement('Allow', '*', 'BUCKET*')], targets],
  'deny-versions': [
    [read, statement('Allow', 'GetObjectVersion', 'BUCKET/*'), statement('Deny', 'GetObject', 'BUCKET/secret')],
    ['/open'],
  ],
  'named-user': [[read, statement('Deny', '*', 'BUCKET/*', { Principal: { AWS: ['ann'] } })], targets.slice(0, 3)],
  'list-prefix': [
    [statement('Allow', 'ListBucket', 'BUCKET', { Condition: { StringEquals: { 's3:prefix': ['open'] } } })],
    ['?list-type=2&prefix=open'],
  ],
  'deny-no-referer': [[read, statement('Deny', 'GetObject', 'BUCKET/secret', byReferer('StringEquals'))], ['/open']],
  'needs-referer': [[{ ...read, ...byReferer('StringNotEquals') }], []],
};

async function createBucket(owner: S3Target, bucket: string, Statement: readonly object[]): Promise<void> {
  using client = new S3Client(owner);
  await client.createBucket(bucket);
  for (const key of ['open', 'secret']) await client.put(bucket, key, Buffer.from('x'));
  const body = Buffer.from(JSON.stringify({ Version: '2012-10-17', Statement }).replaceAll('BUCKET', bucket));
  expect(await client.ask({ method: 'PUT', target: `/${bucket}?policy=`, body })).toMatchObject({ status: 204 });
}

/** Returns the targets that the key may get. A key without an id is a stranger. */
async function allowed(bucket: string, key: S3Target | Pick<S3Target, 'endpoint'>): Promise<readonly string[]> {
  const statusOf = async (target: string) => {
    if (!('accessKeyId' in key)) return (await fetch(key.endpoint + target)).status;
    using client = new S3Client(key);
    return (await client.ask({ method: 'GET', target })).status;
  };
  const statuses = await Promise.all(targets.map((target) => statusOf(`/${bucket}${target}`)));
  return targets.filter((_, at) => statuses[at] === 200);
}

describeClient('MinIO', await programsOf('minio', [minio.condaPackage]), ({ bin }) => {
  test('a bucket policy allows the same in both stores, and an export leaves it alone', async () => {
    const server = await startS3Service(minio, bin);
    onTestFinished(() => server.stop());
    const proxy = await UnrulyProxy.start(Number(new URL(server.endpoint).port));
    onTestFinished(() => proxy.close());
    proxy.changeHeaders = () => ({ server: 'nginx' });
    await using box = await CommandSandbox.start();
    const { accessKeyId, secretAccessKey } = serviceKey;
    await box.writeFiles({ key: `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n` });
    const ends = (side: string) => [`--${side}-endpoint`, proxy.endpoint, `--${side}-credentials`, box.path('key')];
    const there = { endpoint: server.endpoint, ...serviceKey };
    const here = { endpoint: box.proxy.endpoint, ...testKey };
    const otherKey = { ...here, ...(await box.api.createKey('other', [withoutRights])) };

    for (const [bucket, [statements, ofStrangers]] of Object.entries(minioPolicies)) {
      await createBucket(there, bucket, statements);
      const urls = [`s3://${bucket}`, `s3://${bucket}`];
      const { last } = await box.run('import', ...urls, ...ends('from'));
      expect.soft(last, bucket).toMatchObject({ copied: 2, settings: [{ result: 'copied' }] });
      for (const owner of [there, here]) {
        expect.soft(await allowed(bucket, owner), bucket).toEqual(targets);
        expect.soft(await allowed(bucket, { endpoint: owner.endpoint }), bucket).toEqual(ofStrangers);
      }
      expect.soft(await allowed(bucket, otherKey), bucket).toEqual([]);
      expect.soft((await box.run('export', ...urls, '--overwrite', ...ends('to'))).last.settings, bucket).toEqual([]);
    }
  });
});
