import { afterAll, beforeAll, expect, test } from 'vitest';
import { withoutConditions } from '../../../../test/support/heedless-s3.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { UnrulyProxy } from '../../../../test/support/unruly-proxy.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { seededRandom, systemRandom } from '../../../base/random.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { openS3Client } from '../../../clients/s3/open-s3-client.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import { createS3Volume } from './open-s3-volume.ts';
import { placeVolume } from './place.ts';
import { probeTarget } from './probe.ts';

let s3Api: TestS3Api;
let proxy: UnrulyProxy;
let client: S3Client;

beforeAll(async () => {
  s3Api = await startTestS3Api();
  proxy = await UnrulyProxy.start(s3Api.server.address.port);
  client = openS3Client({
    endpoint: proxy.endpoint,
    credentials: testKey,
    clock: systemClock,
    random: seededRandom(1),
    limits: { firstPauseMs: 1, maxAttempts: 3 },
  });
});
afterAll(async () => {
  client.close();
  proxy.close();
  await s3Api.server.abort();
});

function probe(lacking: Partial<S3Client> = {}) {
  return probeTarget(placeVolume({ ...client, ...lacking }, 'bucket', 'probed'), systemRandom);
}

async function keysThere(): Promise<string[]> {
  const pages = await Array.fromAsync(client.list('bucket'));
  return pages.flatMap(({ objects }) => objects.map(({ key }) => key));
}

test('recognizes the features of Copyset, even if it is throttled', async () => {
  proxy.next(2, 'throttle');
  expect(await probe()).toMatchObject({ conditionalPut: true });
  expect(await keysThere()).toEqual([]);
});

test('detects whether conditional writes are ignored', async () => {
  expect(await probe(withoutConditions(client))).toMatchObject({ conditionalPut: false });
  const half: S3Client['put'] = (path, body, options) => client.put(path, body, options?.ifNoneMatch && options);
  expect(await probe({ put: half })).toMatchObject({ conditionalPut: false });
});

/** Each does what an endpoint was seen to do, or could. */
test.each<[string, () => Partial<S3Client>]>([
  ['reading', () => ({ getBytes: async () => new Uint8Array(10) })],
  ['reading', () => ({ head: async (path) => ({ ...(await client.head(path)), bytes: 0 }) })],
  ['reading ranges', () => ({ getBytes: (path, { maxBytes }) => client.getBytes(path, { maxBytes }) })],
  ['listing in order', () => ({ list: (bucket, query) => client.list(bucket, { ...query, delimiter: '/' }) })],
  ['listing in order', () => ({ list: (bucket, query) => client.list(bucket, { ...query, after: '' }) })],
  [
    'listing in order',
    () => ({
      async *list(bucket, query) {
        for await (const page of client.list(bucket, query)) yield { ...page, objects: page.objects.toReversed() };
      },
    }),
  ],
])('an endpoint that fails at %s is none for a volume, and is left clean', async (what, lacking) => {
  const failure = await probe(lacking()).catch((error: unknown) => error);
  expect(failure).toMatchObject({
    code: 'unsupported',
    message: expect.stringContaining(`s3://bucket/probed/ cannot hold a volume: ${what} failed`),
  });
  expect(await keysThere()).toEqual([]);
});

test('rejects an endpoint that does not delete objects', async () => {
  await expect(probe({ delete: async () => undefined })).rejects.toMatchObject({
    code: 'unsupported',
    message: expect.stringContaining('deleting failed'),
  });
  const left = (await keysThere()).map((key) => ({ key }));
  await client.deleteObjects('bucket', left);
});

test('reports that the key has no write permission', async () => {
  const put = async () => Promise.reject(new CopysetError('access.denied', 'PUT was answered 403 (AccessDenied)'));
  const denied = probe({ put });
  await expect(denied).rejects.toMatchObject({ code: 'access.denied' });
  await expect(denied).rejects.toThrow('cannot hold a volume: writing failed: PUT was answered 403');
});

test('reports an endpoint that is always throttled as busy', async () => {
  proxy.decide = ({ method }) => (method === 'PUT' ? 'throttle' : undefined);
  const place = placeVolume(client, 'bucket', 'throttled');
  const making = createS3Volume({
    place,
    storeId: '00000000000000aa' as StoreId,
    clock: systemClock,
    random: systemRandom,
  });
  await expect(making).rejects.toMatchObject({ code: 'busy' });
  proxy.decide = () => undefined;
  expect(await keysThere()).toEqual([]);
});
