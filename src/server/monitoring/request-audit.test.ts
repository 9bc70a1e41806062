import { expect, test } from 'vitest';
import { type Ask, elementTexts, startTestS3Api, type TestS3Api, testKey } from '../../../test/support/s3-api.ts';
import type { RequestRecord } from '../../api/s3/http/request-record.ts';
import { systemClock } from '../../base/clock.ts';
import { createAuditLog } from '../../base/observe/audit.ts';
import { auditEntries } from './request-audit.ts';

function linesOf(record: RequestRecord, includesWrites = false): Record<string, string>[] {
  const lines: string[] = [];
  const audit = createAuditLog({ ...systemClock, wallMs: () => 0 }, (line) => lines.push(line));
  for (const entry of auditEntries(record, includesWrites)) audit(entry);
  return lines.map((line) => JSON.parse(line) as Record<string, string>);
}

async function recordOf(s3Api: TestS3Api, request: Ask): Promise<RequestRecord> {
  const id = (await s3Api.ask(request)).headers.get('x-amz-request-id');
  const find = () => s3Api.records.find(({ requestId }) => requestId === id);
  await expect.poll(find, { interval: 5 }).toBeDefined();
  return find() as RequestRecord;
}

const deletion = (...keys: readonly string[]): Ask => ({
  method: 'POST',
  target: '/bucket?delete',
  body: `<Delete><Quiet>true</Quiet>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`,
});

test('an entry says who, what, why and from where, with the bucket of a virtual-hosted request', async () => {
  await using s3Api = await startTestS3Api({ domains: ['s3.test'] });
  const key = { ...testKey, secretAccessKey: 'wrong' };
  const record = await recordOf(s3Api, { method: 'PUT', target: '/%6Bey', headers: [['host', 'bucket.s3.test']], key });
  expect(linesOf(record)).toEqual([
    {
      time: '1970-01-01T00:00:00.000Z',
      kind: 'audit',
      request_id: record.requestId,
      who: testKey.accessKeyId,
      action: 's3:PutObject',
      resource: '/bucket/key',
      result: 'refused',
      code: 'SignatureDoesNotMatch',
      reason: expect.stringContaining('does not match') as unknown,
      source: '127.0.0.1',
    },
  ]);
});

test.each<[string, Ask]>([
  ['NotImplemented', { method: 'PUT', target: '/bucket?website' }],
  ['MalformedPolicy', { method: 'PUT', target: '/bucket?policy', body: '{' }],
  ['BadDigest', { method: 'PUT', target: '/bucket/key', body: 'a', headers: [['x-amz-checksum-crc32', 'AAAAAA==']] }],
  ['KeyTooLongError', { method: 'GET', target: `/bucket/${'x'.repeat(5_000)}` }],
])('a request that is refused with %s is recorded in a line of limited length', async (code, request) => {
  await using s3Api = await startTestS3Api();
  const record = await recordOf(s3Api, request);
  expect(linesOf(record)).toMatchObject([{ result: 'refused', code }]);
  expect(JSON.stringify(linesOf(record)).length).toBeLessThan(1_500);
  // The status is 200 for an error in a slow response, and 0 if the client has disconnected.
  for (const status of [200, 0]) expect(linesOf({ ...record, status })).toEqual(linesOf(record));
});

test('each object that DeleteObjects refuses is recorded, and by option each that it deletes', async () => {
  await using s3Api = await startTestS3Api();
  const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/own' }]);
  const record = await recordOf(s3Api, { ...deletion('own', 'foreign'), key });
  const refused = { who: key.accessKeyId, resource: '/bucket/foreign', result: 'refused', code: 'AccessDenied' };
  expect(linesOf(record)).toMatchObject([refused]);
  expect(linesOf(record, true)).toMatchObject([{ resource: '/bucket/own', result: 'ok' }, refused]);
});

test('administrative changes are always recorded, writes by option, and reads never', async () => {
  await using s3Api = await startTestS3Api();
  const resultsOf = async (request: Ask) => {
    const record = await recordOf(s3Api, request);
    return [false, true].map((includesWrites) => linesOf(record, includesWrites)[0]?.result);
  };
  const writes: Ask[] = [
    { method: 'DELETE', target: '/bucket/key' },
    { method: 'PUT', target: '/bucket/key' },
    { method: 'PUT', target: '/bucket/copy', headers: [['x-amz-copy-source', 'bucket/key']] },
  ];
  const changes: Ask[] = [
    { method: 'PUT', target: '/fresh' },
    { method: 'DELETE', target: '/fresh?policy' },
    { method: 'DELETE', target: '/fresh' },
    { method: 'PUT', target: '/bucket/key?acl', headers: [['x-amz-acl', 'public-read']] },
  ];
  for (const request of writes) expect(await resultsOf(request)).toEqual([undefined, 'ok']);
  for (const request of changes) expect(await resultsOf(request)).toEqual(['ok', 'ok']);
  expect(await resultsOf({ method: 'DELETE', target: '/none' })).toEqual(['failed', 'failed']);
  for (const target of ['/bucket/key', '/bucket/none', '/bucket?policy'])
    expect(await resultsOf({ method: 'GET', target })).toEqual([undefined, undefined]);
});

test('a write is recorded with the version that it created', async () => {
  await using s3Api = await startTestS3Api();
  await s3Api.storage.store.changeBucket('bucket', { versioning: 'enabled' });
  const records = [
    await recordOf(s3Api, { method: 'PUT', target: '/bucket/key' }),
    await recordOf(s3Api, deletion('key')),
  ];
  const versions = elementTexts((await s3Api.get('/bucket?versions')).text, 'VersionId').toReversed();
  expect(records.map((record) => linesOf(record, true)[0]?.version_id)).toEqual(versions);
});
