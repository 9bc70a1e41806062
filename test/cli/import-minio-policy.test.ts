/** Imports from a store that answers with MinIO's headers. The nightly test of this name uses a real MinIO. */
import { expect, test } from 'vitest';
import { CommandSandbox } from '../support/command-sandbox.ts';
import { testKey } from '../support/s3-api.ts';

const statement = { Effect: 'Deny', Principal: { AWS: ['*'] }, Action: ['s3:GetObject'] };
const policyOf = (bucket: string) =>
  JSON.stringify({ Version: '2012-10-17', Statement: [{ ...statement, Resource: [`arn:aws:s3:::${bucket}/*`] }] });
const behindNginx = () => ({
  server: 'nginx',
  date: new Date().toUTCString(),
  'x-amz-request-id': (BigInt(Date.now()) * 1_000_000n).toString(16).toUpperCase(),
  'x-xss-protection': '1; mode=block',
});

test.each([
  ['MinIO', () => ({ server: 'MinIO' }), true],
  ['MinIO behind nginx', behindNginx, true],
  ['another service', () => ({ ...behindNginx(), 'x-amz-request-id': '0123456789ABCDEF' }), false],
])('a Deny for everybody from %s means what it meant there', async (_, headers, mayRead) => {
  await using source = await CommandSandbox.start();
  await using target = await CommandSandbox.start();
  source.proxy.changeHeaders = headers;
  await source.client.createBucket('old');
  await source.client.putBucketSetting('old', 'policy', policyOf('old'));
  const key = await source.credentialsFile();
  const ends = (side: string) => [`--${side}-endpoint`, source.proxy.endpoint, `--${side}-credentials`, key];
  const run = () => target.run('import', 's3://old', 's3://new', ...ends('from'));
  expect((await run()).last.settings).toEqual([{ setting: 'bucket policy', result: 'copied' }]);
  expect((await run()).last.settings).toEqual([]);
  const back = await target.run('export', 's3://new', 's3://old', '--overwrite', ...ends('to'));
  expect(back.last.settings).toEqual([]);

  await target.client.put({ bucket: 'new', key: 'file' }, Buffer.from('x'));
  const { status } = await target.api.ask({ method: 'GET', target: '/new/file', key: testKey });
  expect(status).toBe(mayRead ? 200 : 403);
});
