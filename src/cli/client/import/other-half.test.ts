/** `import --all-buckets --force`, with which docs/operating/second-site.md copies from the other half of a site. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { runCommand } from '../../../../test/support/run-command.ts';
import { startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';

type Side = { readonly client: S3Client; readonly endpoint: string };

const bucket = 'data';
const at = (key: string) => ({ bucket, key });

let kept: Side;
let other: Side;
let folder: string;

async function startSide(stack: AsyncDisposableStack): Promise<Side> {
  const { server } = stack.adopt(await startTestS3Api(), (api) => api.server.abort());
  const endpoint = `http://127.0.0.1:${server.address.port}`;
  const client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
  stack.defer(() => client.close());
  await client.createBucket(bucket);
  return { client, endpoint };
}

beforeEach(async () => {
  const stack = new AsyncDisposableStack();
  folder = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-half-')), (path) => rm(path, { recursive: true }));
  const keys = `aws_access_key_id = ${testKey.accessKeyId}\naws_secret_access_key = ${testKey.secretAccessKey}`;
  await writeFile(join(folder, 'keys'), keys);
  [kept, other] = await Promise.all([startSide(stack), startSide(stack)]);
  return () => stack.disposeAsync();
});

function importFrom(endpoint: string, ...more: readonly string[]) {
  const ends = ['--from-endpoint', endpoint, '--from-credentials', join(folder, 'keys'), '--endpoint', kept.endpoint];
  return runCommand(['import', '--all-buckets', '--force', ...ends, '--state-dir', folder, ...more]);
}

test('another address of the same side is refused', async () => {
  await kept.client.put(at('a'), utf8('a'));
  const refused = await importFrom(kept.endpoint.replace('127.0.0.1', '[::ffff:7f00:1]'));
  expect(refused.err).toContain('belong to the same store');
  expect(JSON.stringify(await kept.client.listBuckets())).not.toContain('probe');
});

test.for([[], ['--overwrite']])('a rule and a tag that this side has removed stay removed (%#)', async (flags) => {
  const rule = '<Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule>';
  await other.client.createBucket('new');
  for (const name of [bucket, 'new'])
    await other.client.putBucketSetting(name, 'lifecycle', `<LifecycleConfiguration>${rule}</LifecycleConfiguration>`);
  await other.client.put(at('a'), utf8('a'), { tags: { expire: 'yes' } });
  await kept.client.put(at('a'), utf8('a'));
  const { lines } = await importFrom(other.endpoint, ...flags);
  expect.soft(await kept.client.getBucketSetting(bucket, 'lifecycle')).toBeUndefined();
  expect.soft(await kept.client.getTags(at('a'))).toEqual({});
  expect(lines).toContainEqual({ state: 'otherTags', object: 's3://data/a' });
  expect(await kept.client.getBucketSetting('new', 'lifecycle')).toContain('<Days>1</Days>');
});

test('--overwrite does not undo the later writes of this side', async () => {
  for (const { client } of [kept, other])
    for (const key of ['ours', 'theirs']) await client.put(at(key), utf8('before'));
  const splitAtMs = Date.now();
  await expect.poll(() => Date.now()).toBeGreaterThan(splitAtMs);
  await kept.client.put(at('ours'), utf8('later'));
  await other.client.put(at('theirs'), utf8('later'));
  const { last } = await importFrom(other.endpoint, '--overwrite');
  for (const key of ['ours', 'theirs']) expect(await kept.client.head(at(key)), key).toMatchObject({ bytes: 5 });
  expect(last).toMatchObject({ overwritten: 1, newer: 1 });
});
