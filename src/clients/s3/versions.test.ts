import { afterAll, beforeAll, expect, test } from 'vitest';
import { startTestS3Api, type TestS3Api, testKey } from '../../../test/support/s3-api.ts';
import { concatBytes, utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { S3Client } from './client.ts';
import { openS3Client } from './open-s3-client.ts';

let s3Api: TestS3Api;
let client: S3Client;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  const endpoint = `http://127.0.0.1:${s3Api.server.address.port}`;
  client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
});
afterAll(async () => {
  client.close();
  await s3Api.server.abort();
});

const bucket = 'bucket';
const at = (key: string) => ({ bucket, key });
const versioned = { bucket: 'versioned', key: 'ä b' };

test('versions are listed newest first, and can be read, tagged and deleted one by one', async () => {
  await client.createBucket(versioned.bucket);
  const enabled = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
  await client.putBucketSetting(versioned.bucket, 'versioning', enabled);
  await client.put(versioned, utf8('one'), { tags: { 'a b': 'ü=+' } });
  await client.put(versioned, utf8('two!'), { headers: { contentLanguage: 'de' } });
  await client.delete(versioned);
  const [marker, second, first] = (await Array.fromAsync(client.listVersions(versioned.bucket))).flatMap(
    ({ objects }) => objects,
  );
  expect([marker, second, first]).toMatchObject([{ isDeleteMarker: true }, { bytes: 4 }, { bytes: 3 }]);
  const versionId = first?.versionId ?? '';
  expect(await client.getTags(versioned, { versionId })).toEqual({ 'a b': 'ü=+' });
  await client.putTags(versioned, { c: 'd' }, { versionId });
  expect(await client.getTags(versioned, { versionId })).toEqual({ c: 'd' });
  const options = { versionId: second?.versionId ?? '' };
  expect((await client.head(versioned, options)).headers).toMatchObject({ contentLanguage: 'de' });
  await client.delete(versioned, { versionId: marker?.versionId ?? '' });
  expect(await client.head(versioned)).toMatchObject({ bytes: 4 });
  const rest = await Array.fromAsync(client.listVersions(versioned.bucket, { prefix: 'ä' }));
  expect(rest.flatMap(({ objects }) => objects)).toEqual([second, first]);
});

test('a delete with another ETag changes nothing', async () => {
  await client.put(at('kept'), utf8('x'));
  await expect(client.delete(at('kept'), { ifMatch: 'a'.repeat(32) })).rejects.toMatchObject({
    code: 'precondition_failed',
  });
  await client.delete(at('kept'), { ifMatch: (await client.head(at('kept'))).etag });
});

test('settings are undefined if the bucket has none', async () => {
  expect(await client.getBucketSetting(bucket, 'policy')).toBeUndefined();
  await expect(client.getBucketSetting('missing', 'policy')).rejects.toMatchObject({ code: 'not_found' });
});

test('one part of a multipart object can be read', async () => {
  const upload = { ...at('parts'), uploadId: await client.createUpload(at('parts')) };
  const pieces = [seededRandom(3).bytes(5 * 2 ** 20), utf8('end')];
  const part = async (body: Uint8Array, at: number) => ({
    number: at + 1,
    etag: await client.uploadPart(upload, at + 1, body),
  });
  await client.completeUpload(upload, await Promise.all(pieces.map(part)), { ifNoneMatch: '*' });
  expect(await client.head(at('parts'), { part: 2 })).toMatchObject({ bytes: 3 });
  const second = await client.get(at('parts'), { part: 2 });
  expect([second.from, Buffer.from(concatBytes(...(await Array.fromAsync(second.chunks)))).toString()]).toEqual([
    pieces[0]?.byteLength,
    'end',
  ]);
});
