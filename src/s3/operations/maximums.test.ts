/** The limits that docs/reference/s3.md documents, each at its maximum and all at once. */
import { expect, test } from 'vitest';
import { fillParts } from '../../../test/support/many-records.ts';
import { elementTexts, startTestS3Api, type TestS3Api } from '../../../test/support/s3-api.ts';

const repeat = (count: number, item: (at: number) => string) => Array.from({ length: count }, (_, at) => item(at));

/** Tags of the greatest length, in characters of three bytes. */
function tagging(count: number): string {
  const tag = (at: number) => `<Tag><Key>${String(at).padEnd(128, '語')}</Key><Value>${'語'.repeat(256)}</Value></Tag>`;
  return `<Tagging><TagSet>${repeat(count, tag).join('')}</TagSet></Tagging>`;
}

async function expectSuccess(asking: ReturnType<TestS3Api['ask']>) {
  const response = await asking;
  expect([response.status < 300, elementTexts(response.text, 'Message')]).toEqual([true, []]);
  return response;
}

/** Every write compares the bucket's record, so its size counts against the limit of a commit. */
async function fillSettings(s3: TestS3Api): Promise<void> {
  const Statement = { Effect: 'Deny', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/none' };
  await expectSuccess(s3.put('/bucket?policy', JSON.stringify({ Statement }).padEnd(20 * 1024)));
  const cors = '<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>'.repeat(100);
  await expectSuccess(s3.put('/bucket?cors', `<CORSConfiguration>${cors}</CORSConfiguration>`.padEnd(20 * 1024)));
  const rule = (at: number) =>
    `<Rule><ID>${String(at).padEnd(20, 'i')}</ID><Filter><Prefix>${String(at).padEnd(20, 'p')}</Prefix></Filter>` +
    '<Status>Enabled</Status><Expiration><Days>9</Days></Expiration></Rule>';
  const rules = `<LifecycleConfiguration>${repeat(1000, rule).join('')}</LifecycleConfiguration>`;
  await expectSuccess(s3.put('/bucket?lifecycle', rules));
  await expectSuccess(s3.put('/bucket?tagging', tagging(50)));
}

const path = `/bucket/${'k'.repeat(1024)}`;

test.each([
  { algorithm: 'SHA256', partChecksums: 1000 },
  { algorithm: 'SHA512', partChecksums: 0 },
])('10,000 parts with $algorithm become an object, and then replace it', async ({ algorithm, partChecksums }) => {
  await using s3 = await startTestS3Api({ limits: { lateReplyMs: 60_000 } });
  await fillSettings(s3);
  const headers = [
    ['x-amz-checksum-algorithm', algorithm],
    ['x-amz-meta-m', 'v'.repeat(2047)],
    ['x-amz-server-side-encryption', 'aws:kms'],
    ['x-amz-server-side-encryption-context', btoa(JSON.stringify({ c: 'c'.repeat(3064) }))],
  ] as const;
  for (let round = 0; round < 2; round++) {
    const { target, document } = await fillParts(s3, { count: 10_000, path, headers });
    const { text } = await expectSuccess(s3.post(target, document));
    expect(elementTexts(text, `Checksum${algorithm}`)[0]).toMatch(/-10000$/);
    await expectSuccess(s3.put(`${path}?tagging`, tagging(10)));
  }
  const attributes = await s3.get(`${path}?attributes`, [['x-amz-object-attributes', 'ObjectParts']]);
  expect(elementTexts(attributes.text, `Checksum${algorithm}`)).toHaveLength(partChecksums);
  const ontoItself = [['x-amz-copy-source', path], ['x-amz-metadata-directive', 'REPLACE'], headers[2]] as const;
  await expectSuccess(s3.put(path, '', ontoItself));
  await expectSuccess(s3.delete(path, [['if-match', '*']]));
});

test('1,000 keys of 1,024 bytes are listed in one page and deleted in one request', async () => {
  await using s3 = await startTestS3Api();
  const keys = repeat(1000, (at) => String(at).padEnd(1024, 'k'));
  await s3.put('/bucket/source', '');
  for (const key of keys) await s3.storage.store.copy({ bucket: 'bucket', key: 'source' }, { bucket: 'bucket', key });
  for (const query of ['list-type=2', 'versions'])
    expect(elementTexts((await s3.get(`/bucket?${query}`)).text, 'Key')).toHaveLength(1000);
  const objects = keys.map((key) => `<Object><Key>${key}</Key><VersionId>null</VersionId></Object>`);
  await expectSuccess(s3.post('/bucket?delete', `<Delete>${objects.join('')}</Delete>`.padEnd(4 * 2 ** 20)));
  expect(await s3.keys()).toEqual(['source']);
});
