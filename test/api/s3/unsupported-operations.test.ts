/**
 * Every operation of the installed AWS SDK that the store does not implement, called through the SDK. A new version of
 * the SDK adds its new operations to this test.
 */
import * as sdk from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../../support/s3-api.ts';

type CommandClass = new (input: object) => sdk.GetObjectCommand;

const implemented = new Set(operations.map(({ name }) => `${name}Command`));
const unsupported = Object.entries(sdk)
  .filter(([name]) => name.endsWith('Command') && name !== '$Command' && !implemented.has(name))
  .map(([name, command]) => [name.replace(/Command$/, ''), command as unknown as CommandClass] as const);

/** What operations need in their path or query. The SDK ignores what an operation does not have. */
const input = { Bucket: 'bucket', Key: 'key', Id: 'id', AnnotationName: 'name', RequestRoute: 'r', RequestToken: 't' };

describe('unsupported operations', () => {
  let s3: TestS3Api;
  let client: sdk.S3Client;

  beforeAll(async () => {
    s3 = await startTestS3Api();
    await s3.put('/bucket/key', 'content', [
      ['x-amz-tagging', 'a=b'],
      ['x-amz-meta-c', 'd'],
    ]);
    client = new sdk.S3Client({
      endpoint: `http://127.0.0.1:${s3.server.address.port}`,
      credentials: testKey,
      region: 'us-east-1',
      forcePathStyle: true,
      disableHostPrefix: true,
      maxAttempts: 1,
    });
  });

  afterAll(async () => {
    client.destroy();
    await s3.server.abort();
  });

  async function storedState() {
    const { store } = s3.storage;
    const versions = await store.listVersions('bucket', { prefix: '', delimiter: '', after: undefined, limit: 10 });
    return [
      await store.listBuckets(),
      await store.headBucket('bucket', { withRules: true }),
      versions,
      await store.head('bucket', 'key'),
      (await s3.get('/bucket/key')).text,
    ];
  }

  test.each(unsupported)('%s gets 501 and changes nothing', async (name, Command) => {
    const before = await storedState();
    const error = await client.send(new Command(input)).then(
      () => 'the call succeeded',
      (reason: unknown) => reason,
    );
    expect(error).toMatchObject({
      name: 'NotImplemented',
      // The SDK calls CreateSession before ListDirectoryBuckets.
      message: expect.stringContaining(`${name === 'ListDirectoryBuckets' ? 'CreateSession' : name} is not supported`),
      $metadata: { httpStatusCode: 501 },
    });
    expect(await storedState()).toEqual(before);
  });
});
