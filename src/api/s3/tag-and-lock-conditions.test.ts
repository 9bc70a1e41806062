/** Policy conditions on the tags and the lock of objects. */

import { expect, test } from 'vitest';
import { bodyOf } from '../../../test/support/bodies.ts';
import { type Ask, elementTexts, startTestS3Api, type TestS3Api, testKey } from '../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../test/support/s3-signer.ts';
import { dayMs } from '../../base/units.ts';

const everything = { Effect: 'Allow', Action: 's3:*', Resource: '*' };
const allow = (Action: string | string[], Condition: object) => ({ ...everything, Action, Condition });
const deny = (Action: string, Condition: object) => [everything, { ...allow(Action, Condition), Effect: 'Deny' }];

const get = (target: string): Ask => ({ method: 'GET', target: `/bucket/${target}` });
const put = (target: string, ...headers: HeaderList): Ask => ({ method: 'PUT', target: `/bucket/${target}`, headers });
const upload = (...headers: HeaderList): Ask => ({ ...put('new?uploads', ...headers), method: 'POST' });
const copy = (source: string, ...more: HeaderList) => put('copy', ['x-amz-copy-source', `bucket/${source}`], ...more);
const tagged = (tags: string) => ['x-amz-tagging', tags] as const;
const retag = (key: string, name: string, value: string): Ask => ({
  ...put(`${key}?tagging`),
  body: `<Tagging><TagSet><Tag><Key>${name}</Key><Value>${value}</Value></Tag></TagSet></Tagging>`,
});

/** Starts with object lock, and with the objects `open`, `secret` and `plain`. */
async function start(): Promise<TestS3Api> {
  const s3Api = await startTestS3Api();
  await s3Api.storage.store.changeBucket('bucket', { versioning: 'enabled', objectLock: {} });
  for (const key of ['open', 'secret']) await s3Api.ask(put(key, tagged(`class=${key}`)));
  await s3Api.ask(put('plain'));
  return s3Api;
}

async function check(s3Api: TestS3Api, statements: readonly object[], cases: { denied: Ask[]; allowed: Ask[] }) {
  const key = await s3Api.createKey('ann', statements);
  const results: string[] = [];
  for (const request of [...cases.denied, ...cases.allowed]) {
    const { status, text } = await s3Api.ask({ key, ...request });
    results.push(elementTexts(text, 'Code')[0] ?? (status < 300 ? 'ok' : String(status)));
  }
  expect(results).toEqual([...cases.denied.map(() => 'AccessDenied'), ...cases.allowed.map(() => 'ok')]);
  return key;
}

const isOpen = { StringEquals: { 's3:ExistingObjectTag/class': 'open' } };

test('the tags of the version that is read, copied or changed decide', async () => {
  await using s3Api = await start();
  const old = (await s3Api.head('/bucket/secret')).headers.get('x-amz-version-id');
  await s3Api.ask(put('secret', tagged('class=open')));
  await s3Api.ask(put('both', tagged('Class=open&class=secret')));
  const statements = [allow('s3:*', isOpen), { ...everything, Action: 's3:PutObject' }];
  const noTags = ['x-amz-tagging-directive', 'REPLACE'] as const;
  await check(s3Api, statements, {
    denied: [
      ...['plain', 'missing', 'both', 'plain?tagging', 'plain?acl', `secret?versionId=${old}`].map(get),
      copy(`secret?versionId=${old}`, noTags),
      retag('plain', 'class', 'open'),
      { method: 'DELETE', target: '/bucket/open' },
    ],
    allowed: [get('open'), get('secret'), get('open?tagging'), copy('open', noTags), retag('open', 'a', 'b')],
  });
});

test('a copy that sets tags or an ACL expects the tags of its source, not those of its target', async () => {
  await using s3Api = await start();
  const statements = deny('s3:GetObject', { StringEquals: { 's3:ExistingObjectTag/class': 'secret' } });
  const newTags = [tagged('a=b'), ['x-amz-tagging-directive', 'REPLACE']] as const;
  await check(s3Api, statements, {
    denied: [copy('secret', ...newTags)],
    allowed: [copy('open', ...newTags), copy('plain', ['x-amz-acl', 'public-read'])],
  });
});

test('a bucket policy can hide tagged objects even from the root key', async () => {
  await using s3Api = await start();
  const Condition = { StringEquals: { 's3:existingobjecttag/CLASS': 'secret' } };
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:Get*', Resource: 'arn:aws:s3:::bucket/*', Condition };
  await s3Api.put('/bucket?policy', JSON.stringify({ Statement }));
  const asRoot = (ask: Ask) => ({ ...ask, key: testKey });
  await check(s3Api, [everything], {
    denied: [get('secret'), copy('secret')].map(asRoot),
    allowed: [get('open'), get('plain')].map(asRoot),
  });
});

test('an object that gets other tags after the decision is not changed', async () => {
  await using s3Api = await start();
  const key = await s3Api.createKey('ann', [allow('s3:*', isOpen)]);
  const request = { ...retag('open', 'class', 'open'), key, headers: [['expect', '100-continue']] as const };
  const connection = await s3Api.connect();
  connection.sendHead('PUT', request.target, s3Api.sign(request).headers);
  await connection.arrived(/100 Continue/);
  const object = { headers: { metadata: {} }, tags: { class: 'secret' }, body: bodyOf(Uint8Array.of(1)) };
  await s3Api.storage.store.put('bucket', 'open', object);
  connection.send(request.body ?? '');
  expect((await connection.receive('PUT')).status).toBe(503);
  connection.end();
  expect((await s3Api.storage.store.head('bucket', 'open')).tags).toEqual({ class: 'secret' });
});

test('a Deny holds for every way to set a tag', async () => {
  await using s3Api = await start();
  const requests = (value: string) => [
    put('new', tagged(`class=${value}`)),
    upload(tagged(`class=${value}`)),
    copy('plain', tagged(`class=${value}`), ['x-amz-tagging-directive', 'REPLACE']),
    copy(value),
    retag('plain', 'class', value),
  ];
  const statements = deny('s3:Put*', { StringEquals: { 's3:RequestObjectTag/class': 'secret' } });
  await check(s3Api, statements, { denied: requests('secret'), allowed: requests('open') });
});

test('an Allow can require tags and limit their names, also for the parts of an upload', async () => {
  await using s3Api = await start();
  const Condition = {
    'ForAllValues:StringEquals': { 's3:RequestObjectTagKeys': ['team', 'class'] },
    Null: { 's3:RequestObjectTag/team': 'false' },
  };
  const partOf = async (ask: Ask) =>
    put(`new?partNumber=1&uploadId=${elementTexts((await s3Api.ask(ask)).text, 'UploadId')[0]}`);
  await check(s3Api, [allow('s3:Put*', Condition)], {
    denied: [put('new'), put('new', tagged('team=a&other=b')), retag('plain', 'class', 'a'), await partOf(upload())],
    allowed: [
      put('new', tagged('team=a&class=b')),
      retag('plain', 'team', 'a'),
      await partOf(upload(tagged('team=a'))),
    ],
  });
});

const inDays = (days: number) => new Date(Date.now() + days * dayMs).toISOString();

function lockRequests(mode: string, days: number, hold: string): Ask[] {
  const headers = [
    ['x-amz-object-lock-mode', mode],
    ['x-amz-object-lock-retain-until-date', inDays(days)],
    ['x-amz-object-lock-legal-hold', hold],
  ] as const;
  const retention = `<Retention><Mode>${mode}</Mode><RetainUntilDate>${inDays(days)}</RetainUntilDate></Retention>`;
  return [
    put('new', ...headers, ['x-amz-checksum-crc32', 'AAAAAA==']),
    upload(...headers),
    copy('plain', ...headers),
    hold === 'ON'
      ? { ...put('plain?legal-hold'), body: '<LegalHold><Status>ON</Status></LegalHold>' }
      : { ...put('plain?retention'), body: retention },
  ];
}

test.each([
  [{ StringEquals: { 's3:object-lock-mode': 'COMPLIANCE' } }, lockRequests('COMPLIANCE', 1, 'OFF')],
  [{ NumericGreaterThan: { 's3:object-lock-remaining-retention-days': 10 } }, lockRequests('GOVERNANCE', 10.5, 'OFF')],
  [{ DateGreaterThan: { 's3:object-lock-retain-until-date': inDays(11) } }, lockRequests('GOVERNANCE', 12, 'OFF')],
  [{ StringEquals: { 's3:object-lock-legal-hold': 'ON' } }, lockRequests('GOVERNANCE', 1, 'ON')],
])('a Deny holds for every way to set a lock (%#)', async (Condition, denied) => {
  await using s3Api = await start();
  await check(s3Api, deny('s3:Put*', Condition), { denied, allowed: lockRequests('GOVERNANCE', 9.9, 'OFF') });
});

test('an Allow can require a mode that only the body names', async () => {
  await using s3Api = await start();
  const statements = [allow('s3:*', { StringEquals: { 's3:object-lock-mode': 'GOVERNANCE' } })];
  const [denied, allowed] = [lockRequests('COMPLIANCE', 1, 'OFF'), lockRequests('GOVERNANCE', 1, 'OFF')];
  await check(s3Api, statements, { denied: denied.slice(-1), allowed: allowed.slice(-1) });
});
