/** The CRC64NVME that an object gets if its client sends no checksum. */
import { expect, test } from 'vitest';
import { fillParts } from '../../../../test/support/many-records.ts';
import { elementTexts, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

const header = 'x-amz-checksum-crc64nvme';

async function storedChecksum(s3: TestS3Api, key: string) {
  return (await s3.head(`/bucket/${key}`, [['x-amz-checksum-mode', 'ENABLED']])).headers.get(header);
}

test('an object without a checksum gets the CRC64NVME of its bytes', async () => {
  await using s3 = await startTestS3Api();
  const checkValue = Buffer.from('ae8b14860a799888', 'hex').toString('base64');
  expect((await s3.put('/bucket/key', '123456789')).headers.get(header)).toBe(checkValue);
  expect(await storedChecksum(s3, 'key')).toBe(checkValue);
});

test('uploaded and copied parts give the same checksum as one request', async () => {
  await using s3 = await startTestS3Api();
  await s3.put('/bucket/whole', Buffer.alloc(2 * 16 * 1024, 1));
  const { uploadId, target, document } = await fillParts(s3, { count: 2 });
  const source = [
    ['x-amz-copy-source', 'bucket/whole'],
    ['x-amz-copy-source-range', 'bytes=0-16383'],
  ] as const;
  await s3.put(`/bucket/key?partNumber=2&uploadId=${uploadId}`, '', source);
  const expected = await storedChecksum(s3, 'whole');
  expect(elementTexts((await s3.post(target, document)).text, 'ChecksumCRC64NVME')).toEqual([expected]);
  expect(await storedChecksum(s3, 'key')).toBe(expected);
});

test('no checksum is added if it would reveal encrypted content, or if the bucket prefers speed', async () => {
  await using s3 = await startTestS3Api();
  await s3.put('/bucket/secret', '1234', [['x-amz-server-side-encryption', 'aws:kms']]);
  await s3.storage.store.changeBucket('bucket', { options: { md5Etags: false } });
  await s3.put('/bucket/fast', '1234');
  expect([await storedChecksum(s3, 'secret'), await storedChecksum(s3, 'fast')]).toEqual([undefined, undefined]);
});
