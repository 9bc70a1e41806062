import { expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { placeBucket } from '../../../store/catalog/buckets.ts';

const target = '/bucket?lifecycle';
const document = (...rules: readonly string[]) =>
  `<LifecycleConfiguration>${rules.map((rule) => `<Rule>${rule}</Rule>`).join('')}</LifecycleConfiguration>`;
const enabled = '<Status>Enabled</Status>';
const days = '<Expiration><Days>1</Days></Expiration>';
const tag = '<Tag><Key>a</Key><Value>b</Value></Tag>';
const abort =
  '<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>';
const markers = '<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>';
const noncurrent = (kept: number) =>
  '<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays>' +
  `<NewerNoncurrentVersions>${kept}</NewerNoncurrentVersions></NoncurrentVersionExpiration>`;
const sizes = (above: number, below: number) =>
  `<ObjectSizeGreaterThan>${above}</ObjectSizeGreaterThan><ObjectSizeLessThan>${below}</ObjectSizeLessThan>`;
const cold = '<StorageClass>STANDARD_IA</StorageClass>';
const transition = (content: string) => `<Transition>${content}${cold}</Transition>`;
const expiring = (content: string) => `<Filter/>${enabled}<Expiration>${content}</Expiration>`;

test('rules are returned in the form in which they were sent, until they are deleted', async () => {
  await using s3Api = await startTestS3Api();
  const rules = [
    `<ID>old form</ID><Prefix></Prefix>${enabled}${markers}${abort}`,
    `<ID>all</ID><Filter></Filter><Status>Disabled</Status>${days}${noncurrent(5)}`,
    `<ID>tag</ID><Filter>${tag}</Filter>${enabled}<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>`,
    `<ID>and</ID><Filter><And><Prefix> a&amp;</Prefix>${tag}${sizes(0, 9)}</And></Filter>${enabled}${days}`,
  ];
  const size = ['x-amz-transition-default-minimum-object-size', 'varies_by_storage_class'] as const;
  expect((await s3Api.put(target, document(...rules), [size])).status).toBe(200);
  const { text, headers } = await s3Api.get(target);
  expect(text.replace(/^.*\n| xmlns="[^"]*"/g, '')).toBe(document(...rules));
  expect(headers.get(size[0])).toBe(size[1]);
  expect((await s3Api.delete(target)).status).toBe(204);
  expect(errorCode(await s3Api.get(target))).toBe('NoSuchLifecycleConfiguration');
});

test('transitions need a cold placement, and are then returned as they were sent', async () => {
  await using s3Api = await startTestS3Api();
  const older = `<NoncurrentDays>0</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>${cold}`;
  const rules = document(
    `<ID>days</ID><Filter></Filter>${enabled}${days}${transition('<Days>0</Days>')}`,
    `<ID>date</ID><Filter></Filter>${enabled}${transition('<Date>2030-01-01T00:00:00.000Z</Date>')}`,
    `<ID>old</ID><Filter></Filter>${enabled}<NoncurrentVersionTransition>${older}</NoncurrentVersionTransition>`,
  );
  const refused = await s3Api.put(target, rules);
  expect([refused.status, refused.text]).toEqual([
    400,
    expect.stringMatching(/copyset bucket placement bucket .*--cold/),
  ]);
  await placeBucket(s3Api.storage.kv, 'bucket', { placement: { cold: { classId: 2, copies: 2 } }, stamp: 1 });
  const withoutZeros = rules.replaceAll(/<\w*Days>0<\/\w*Days>/g, '');
  expect((await s3Api.put(target, withoutZeros)).status).toBe(200);
  expect((await s3Api.get(target)).text.replace(/^.*\n| xmlns="[^"]*"/g, '')).toBe(rules);
});

test('a bucket can have 1,000 rules, which get ids if they have none', async () => {
  await using s3Api = await startTestS3Api();
  const rules = (prefix: string) =>
    Array.from({ length: 1000 }, (_, at) => `<Prefix>${prefix}${at}</Prefix>${enabled}${days}`);
  await s3Api.put(target, document(...rules('runs/')));
  expect((await s3Api.put(target, document(...rules('x'.repeat(100))))).status).toBe(400);
  expect(new Set(elementTexts((await s3Api.get(target)).text, 'ID')).size).toBe(1000);
});

test('invalid rules are refused', async () => {
  await using s3Api = await startTestS3Api();
  const valid = `<ID>same</ID><Filter/>${enabled}${days}`;
  const refusals = {
    NotImplemented: [
      `<Filter><Suffix>.tmp</Suffix></Filter>${enabled}${days}`,
      expiring('<Days>1</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>'),
    ],
    MalformedXML: [
      `${enabled}${days}`,
      `<Prefix/><Filter/>${enabled}${days}`,
      `<Filter>logs/</Filter>${enabled}${days}`,
      `<Filter><Prefix><Key>logs/</Key></Prefix></Filter>${enabled}${days}`,
      `<Filter><Prefix>a</Prefix>${tag}</Filter>${enabled}${days}`,
      `<Filter/><Status>enabled</Status>${days}`,
      `<Filter/>${enabled}${days}${days}`,
      `<Filter/>${enabled}${transition('<Days>1</Days><Date>2030-01-01T00:00:00Z</Date>')}`,
      `<Filter/>${enabled}${transition('<Days>1</Days>').repeat(2)}`,
      ...['', '<Days>1.5</Days>', '<Days>1</Days><Date>2030-01-01</Date>'].map(expiring),
      expiring('<Days>1</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>'),
    ],
    InvalidArgument: [
      ...['<Days>0</Days>', '<Date>2030-01-01T10:00:00Z</Date>', '<Date>2030-02-31</Date>'].map(expiring),
      `<ID>${'x'.repeat(256)}</ID><Filter/>${enabled}${days}`,
      `<Filter/>${enabled}${noncurrent(101)}`,
      `${valid}</Rule><Rule>${valid}`,
      `<Filter/>${enabled}<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>`,
      `<Filter/>${enabled}${days}<NoncurrentVersionTransition/>`,
    ],
    InvalidRequest: [
      `<Filter/>${enabled}`,
      `<Filter>${tag}</Filter>${enabled}${abort}`,
      `<Filter>${tag}</Filter>${enabled}${markers}`,
      `<Filter><And>${tag}${tag}</And></Filter>${enabled}${days}`,
      `<Filter><And>${sizes(5, 5)}</And></Filter>${enabled}${days}`,
      `<Prefix/>${enabled}${noncurrent(1)}`,
    ],
  };
  for (const [code, rules] of Object.entries(refusals))
    for (const rule of rules) expect(errorCode(await s3Api.put(target, document(rule))), rule).toBe(code);
  expect(errorCode(await s3Api.put(target, document()))).toBe('MalformedXML');
  expect((await s3Api.get(target)).status).toBe(404);
});

test('replies say when an object expires and when an upload is aborted', async () => {
  await using s3Api = await startTestS3Api();
  await s3Api.put('/bucket/tmp/before', '');
  await s3Api.get('/bucket/tmp/before');
  const date = '<Expiration><Date>2099-01-01T00:00:00Z</Date></Expiration>';
  await s3Api.put(target, document(`<ID>für "tmp"</ID><Prefix>tmp/</Prefix>${enabled}${date}${abort}`));
  const begun = await s3Api.post('/bucket/tmp/parts?uploads');
  const upload = `/bucket/tmp/parts?uploadId=${elementTexts(begun.text, 'UploadId')[0]}`;
  const etag = (await s3Api.put(upload.replace('?', '?partNumber=1&'), 'x')).headers.get('etag');
  const id = 'f%C3%BCr%20%22tmp%22';
  for (const { headers } of [begun, await s3Api.get(upload)]) {
    expect(headers.get('x-amz-abort-rule-id')).toBe(id);
    expect(headers.get('x-amz-abort-date')).toMatch(/00:00:00 GMT$/);
  }
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  const replies = [
    await s3Api.put('/bucket/tmp/key', 'x'),
    await s3Api.get('/bucket/tmp/before'),
    await s3Api.head('/bucket/tmp/key'),
    await s3Api.put('/bucket/tmp/copy', '', [['x-amz-copy-source', '/bucket/tmp/key']]),
    await s3Api.post(upload, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`),
    await s3Api.put('/bucket/kept', '', [['x-amz-copy-source', '/bucket/tmp/key']]),
    await s3Api.head('/bucket/tmp/key?versionId=null'),
  ];
  const expected = `expiry-date="Thu, 01 Jan 2099 00:00:00 GMT", rule-id="${id}"`;
  const found = replies.map(({ headers }) => headers.get('x-amz-expiration'));
  expect(found).toEqual([...Array.from({ length: 5 }, () => expected), undefined, undefined]);
});
