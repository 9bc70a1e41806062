import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { type CommandResult, runCommand, runWithText } from '../../../../test/support/run-command.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';

const versioning = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';

let api: TestS3Api;
let endpoint: string;
let client: S3Client;
let bucket = '';
let number = 0;

beforeAll(async () => {
  api = await startTestS3Api();
  endpoint = `http://127.0.0.1:${api.server.address.port}`;
  client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
});
afterAll(async () => {
  client.close();
  await api.server.abort();
});

/** `dir/a` has two versions, `dir/a-b` one, and `dir/gone` one below its delete marker. */
beforeEach(async () => {
  bucket = `versions-${++number}`;
  await client.createBucket(bucket);
  await client.putBucketSetting(bucket, 'versioning', versioning);
  for (const key of ['dir/a', 'dir/a', 'dir/a-b', 'dir/gone']) await client.put({ bucket, key }, utf8('12345'));
  await client.delete({ bucket, key: 'dir/gone' });
});

function run(...args: readonly string[]): Promise<CommandResult> {
  return runCommand([...args, '--endpoint', endpoint]);
}

async function versionsLeft(): Promise<readonly string[]> {
  const pages = await Array.fromAsync(client.listVersions(bucket));
  return pages.flatMap(({ objects }) => objects.map(({ key, isDeleteMarker }) => (isDeleteMarker ? `${key}!` : key)));
}

test('rm -r --versions empties a bucket, after a preview', async () => {
  const all = ['-r', '--versions', `s3://${bucket}`];
  expect(await run('rm', ...all)).toMatchObject({ code: 3, last: { wouldDelete: 5, bytes: 20 } });
  expect(await versionsLeft()).toHaveLength(5);
  expect(await run('rm', ...all, '--yes')).toMatchObject({ code: 0, last: { deleted: 5, failed: 0 } });
  await client.deleteBucket(bucket);
});

test.each([
  { answer: 'yesterday', code: 3, left: 5 },
  { answer: 'Yes', code: 0, left: 0 },
])('rm -r asks after its preview, and leaves $left versions after $answer', async ({ answer, code, left }) => {
  const args = ['rm', '-r', '--versions', `s3://${bucket}`, '--endpoint', endpoint];
  const ran = await runWithText(args, {}, true, async () => answer);
  expect(ran.err).toMatch(/^This would delete 5 versions .*\nDelete them\? \[y\/N\] /);
  expect(ran.code).toBe(code);
  expect(await versionsLeft()).toHaveLength(left);
});

test('rm --versions deletes all versions of one object', async () => {
  expect(await run('rm', '--versions', `s3://${bucket}/dir/a`)).toMatchObject({ code: 0, last: { deleted: 2 } });
  expect(await versionsLeft()).toEqual(['dir/a-b', 'dir/gone!', 'dir/gone']);
});

test('rm --old-versions keeps the objects that exist', async () => {
  const ran = await run('rm', '-r', '--yes', '--old-versions', `s3://${bucket}/dir`);
  expect(ran).toMatchObject({ code: 0, last: { deleted: 3 } });
  expect(await versionsLeft()).toEqual(['dir/a', 'dir/a-b']);
});

test('ls --versions shows the delete marker, and rm --version-id restores the object', async () => {
  expect((await run('ls', '--versions', `s3://${bucket}`)).lines).toEqual([{ prefix: 'dir/' }]);
  const { lines } = await run('ls', '--versions', `s3://${bucket}/dir/gone`);
  expect(lines).toMatchObject([{ isDeleteMarker: true }, { isDeleteMarker: false, bytes: 5 }]);
  const versionId = String(lines[0]?.versionId);
  expect(await run('rm', '--version-id', versionId, `s3://${bucket}/dir/gone`)).toMatchObject({ code: 0 });
  expect(await client.head({ bucket, key: 'dir/gone' })).toMatchObject({ bytes: 5 });
});

test('rm --version-id fails for the version of another object', async () => {
  const { last } = await run('ls', '--versions', `s3://${bucket}/dir/a-b`);
  const { code, err } = await run('rm', '--version-id', String(last.versionId), `s3://${bucket}/dir/a`);
  expect([code, err]).toEqual([2, expect.stringContaining('does not exist')]);
});

test.each([
  [['--versions', '--old-versions'], 'not both'],
  [['--version-id', 'x', '-r'], 'cannot be used with -r'],
])('rm refuses %j', async (flags, message) => {
  expect(await run('rm', ...flags, '--yes', `s3://${bucket}/dir`)).toMatchObject({
    code: 2,
    err: expect.stringContaining(message) as unknown,
  });
  expect(await versionsLeft()).toHaveLength(5);
});
