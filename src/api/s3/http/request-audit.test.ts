import { expect, test } from 'vitest';
import { type Ask, elementTexts, startTestS3Api, testKey } from '../../../../test/support/s3-api.ts';
import { systemClock } from '../../../base/clock.ts';
import { type AuditEntry, type AuditLog, auditLine } from '../../../base/observe/audit.ts';
import { AuditGate } from '../../../base/observe/audit-gate.ts';
import { noteRequest } from './request-audit.ts';
import type { RequestRecord } from './request-record.ts';

/** `linesOf` sends a request, and returns its lines. A wait for a full queue ends at once. */
async function startAudited() {
  const lines: Record<string, string>[] = [];
  const gate = new AuditGate({ ...systemClock, timer: (_, act) => systemClock.timer(0, act) });
  const note = (entry: AuditEntry) => lines.push(JSON.parse(auditLine(entry, 0)));
  const log: AuditLog = { awaitCapacity: gate.awaitCapacity.bind(gate), change: (_, entry) => note(entry), note };
  const audit = { log, includesWrites: false };
  const s3Api = await startTestS3Api({ domains: ['s3.test'], audit });
  const linesOf = async (request: Ask, { includesWrites = false } = {}) => {
    audit.includesWrites = includesWrites;
    const id = (await s3Api.ask(request)).headers.get('x-amz-request-id');
    const find = () => s3Api.records.find(({ requestId }) => requestId === id);
    await expect.poll(find, { interval: 5 }).toBeDefined();
    noteRequest(audit, find() as RequestRecord);
    return lines.filter((line) => line.request_id === id);
  };
  return Object.assign(s3Api, { gate, linesOf });
}

const withWrites = { includesWrites: true };

const deletion = (...keys: readonly string[]): Ask => ({
  method: 'POST',
  target: '/bucket?delete',
  body: `<Delete><Quiet>true</Quiet>${keys.map((key) => `<Object><Key>${key}</Key></Object>`).join('')}</Delete>`,
});

test('an entry says who, what, why and from where, with the bucket of a virtual-hosted request', async () => {
  await using s3Api = await startAudited();
  const key = { ...testKey, secretAccessKey: 'wrong' };
  const lines = await s3Api.linesOf({ method: 'PUT', target: '/%6Bey', headers: [['host', 'bucket.s3.test']], key });
  expect(lines).toEqual([
    {
      time: '1970-01-01T00:00:00.000Z',
      kind: 'audit',
      request_id: expect.any(String) as unknown,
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
  await using s3Api = await startAudited();
  const lines = await s3Api.linesOf(request);
  expect(lines).toMatchObject([{ result: 'refused', code }]);
  expect(JSON.stringify(lines).length).toBeLessThan(1_500);
});

test('DeleteObjects sums up its refusals, and by option records each object that it deletes', async () => {
  await using s3Api = await startAudited();
  const key = await s3Api.createKey('ann', [{ Effect: 'Allow', Action: 's3:*', Resource: 'arn:aws:s3:::bucket/own' }]);
  const request = { ...deletion('own', 'foreign'), key };
  const refused = { who: key.accessKeyId, resource: '/bucket/foreign', result: 'refused', code: 'AccessDenied' };
  expect(await s3Api.linesOf(request)).toMatchObject([refused]);
  const deleted = expect.objectContaining({ resource: '/bucket/own', result: 'ok' });
  expect(await s3Api.linesOf(request, withWrites)).toContainEqual(deleted);
  const many = await s3Api.linesOf({ ...deletion(...Array(100).fill('foreign')), key });
  expect(many).toMatchObject([...Array(10).fill(refused), { ...refused, resource: '/bucket', count: 90 }]);
});

test('administrative changes are always recorded, writes by option, and reads never', async () => {
  await using s3Api = await startAudited();
  const resultsOf = async (request: Ask) => [
    (await s3Api.linesOf(request))[0]?.result,
    (await s3Api.linesOf(request, withWrites))[0]?.result,
  ];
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
  for (const request of changes) expect(await s3Api.linesOf(request)).toMatchObject([{ result: 'ok' }]);
  expect(await resultsOf({ method: 'DELETE', target: '/none' })).toEqual(['failed', 'failed']);
  for (const target of ['/bucket/key', '/bucket/none', '/bucket?policy'])
    expect(await resultsOf({ method: 'GET', target })).toEqual([undefined, undefined]);
});

test('every write that decides who may read an object is recorded, with the ACL and the tags', async () => {
  await using s3Api = await startAudited();
  await s3Api.delete('/bucket?publicAccessBlock');
  const put = (key: string, headers: Record<string, string> = {}, method = 'PUT'): Ask => ({
    method,
    target: `/bucket/${key}`,
    headers: Object.entries(headers),
  });
  const copy = (from: string, to: string, headers: Record<string, string> = {}) =>
    put(to, { 'x-amz-copy-source': `bucket/${from}`, 'x-amz-metadata-directive': 'REPLACE', ...headers });
  const complete = async (headers: Record<string, string>): Promise<Ask> => {
    const [id] = elementTexts((await s3Api.ask(put('parts?uploads', headers, 'POST'))).text, 'UploadId');
    const etag = (await s3Api.ask({ ...put(`parts?partNumber=1&uploadId=${id}`), body: 'a' })).headers.get('etag');
    const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
    const body = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    return { ...put(`parts?uploadId=${id}`, {}, 'POST'), body };
  };
  const [publish, tag] = [{ 'x-amz-acl': 'public-read' }, { 'x-amz-tagging': 'open=yes' }];
  const [published, tagged] = [{ acl: 'public-read' }, { tags: { open: 'yes' } }];
  const tagSet = '<Tagging><TagSet><Tag><Key>open</Key><Value>yes</Value></Tag></TagSet></Tagging>';
  const cases: [Ask, object | undefined][] = [
    [put('key', { 'x-amz-acl': 'private' }), undefined],
    [copy('key', 'key'), undefined],
    [copy('key', 'key', publish), published],
    [copy('key', 'private-copy'), undefined],
    [copy('key', 'key'), { acl: 'private' }],
    [put('key', publish), published],
    [put('key', tag), tagged],
    [copy('key', 'inherits'), tagged],
    [copy('key', 'key', { 'x-amz-tagging-directive': 'REPLACE' }), { tags: {} }],
    [{ ...put('key?tagging'), body: tagSet }, tagged],
    [put('key?tagging', {}, 'DELETE'), { tags: {} }],
    [put('parts?uploads', publish, 'POST'), published],
    [await complete(tag), tagged],
    [await complete({}), undefined],
  ];
  for (const [request, input] of cases)
    expect(await s3Api.linesOf(request), JSON.stringify(request)).toMatchObject(input ? [{ result: 'ok', input }] : []);

  s3Api.gate.set('settings root', true);
  for (const request of [put('key', publish), copy('key', 'key', publish)])
    expect(await s3Api.linesOf(request)).toMatchObject([{ code: 'SlowDown' }]);
  expect((await s3Api.storage.store.head('bucket', 'key')).acl).toBe('private');
});

test('a write is recorded with the version that it created', async () => {
  await using s3Api = await startAudited();
  await s3Api.storage.store.changeBucket('bucket', { versioning: 'enabled' });
  const lines = [
    ...(await s3Api.linesOf({ method: 'PUT', target: '/bucket/key' }, withWrites)),
    ...(await s3Api.linesOf(deletion('key'), withWrites)),
  ];
  const versions = elementTexts((await s3Api.get('/bucket?versions')).text, 'VersionId').toReversed();
  expect(lines.map((line) => line.version_id)).toEqual(versions);
});

test('a request that fails halfway has the lines of its deletes', async () => {
  await using s3Api = await startAudited();
  const lines = await s3Api.linesOf(deletion('first', ...Array(20).fill('more'), 'two</Key><Key>keys'), withWrites);
  expect(lines).toContainEqual(expect.objectContaining({ resource: '/bucket/first', result: 'ok' }));
  expect(lines).toContainEqual(expect.objectContaining({ code: 'MalformedXML' }));
});

test('with a full audit queue, a change is refused before it is made, but a lock is renewed', async () => {
  await using s3Api = await startAudited();
  await s3Api.ask({ method: 'PUT', target: '/bucket/key' });
  const { token } = JSON.parse((await s3Api.ask({ method: 'POST', target: '/bucket/lock?copyset-lock' })).text);
  s3Api.gate.set('writes root', true);
  for (const request of [deletion('key'), { method: 'DELETE', target: '/bucket/key' }])
    expect(await s3Api.linesOf(request, withWrites)).toMatchObject([{ code: 'SlowDown' }]);
  expect((await s3Api.get('/bucket/key')).status).toBe(200);
  for (const target of [`/bucket/lock?copyset-lock&token=${token}`, '/fresh'])
    expect(await s3Api.linesOf({ method: 'PUT', target }, withWrites)).toMatchObject([{ result: 'ok' }]);
});
