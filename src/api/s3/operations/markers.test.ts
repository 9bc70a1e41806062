/** Listings that continue at a marker which no longer exists, or which the client has made up. */
import { expect, test } from 'vitest';
import { elementTexts, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { withCanonicalQuery } from '../../../../test/support/s3-signer.ts';

test.each(['NextVersionIdMarker', 'VersionId'])(
  'deleting page by page leaves nothing, if a page ends with a null version and the next follows its %s',
  async (marker) => {
    await using s3 = await startTestS3Api();
    for (const versioning of ['enabled', 'enabled', 'suspended', 'enabled'] as const) {
      await s3.storage.store.changeBucket('bucket', { versioning });
      for (const key of ['a', 'b']) await s3.put(`/bucket/${key}`, versioning);
    }
    for (let after: string | undefined = ''; after !== undefined;) {
      const { text } = await s3.get(withCanonicalQuery(`/bucket?versions&max-keys=2${after}`));
      const ids = elementTexts(text, 'VersionId');
      for (const [at, key] of elementTexts(text, 'Key').entries())
        await s3.delete(`/bucket/${key}?versionId=${ids[at]}`);
      const [key] = elementTexts(text, 'NextKeyMarker');
      after = key && `&key-marker=${key}&version-id-marker=${elementTexts(text, marker).at(-1)}`;
    }
    expect(elementTexts((await s3.get('/bucket?versions')).text, 'Key')).toEqual([]);
  },
);

test('a key that is listed again, because its null version is gone, still has its latest version', async () => {
  await using s3 = await startTestS3Api();
  await s3.storage.store.changeBucket('bucket', { versioning: 'enabled' });
  for (const body of ['old', 'new']) await s3.put('/bucket/key', body);
  const { text } = await s3.get('/bucket?key-marker=key&version-id-marker=null&versions');
  expect(elementTexts(text, 'IsLatest')).toEqual(['true', 'false']);
});

test.each([`versions&version-id-marker=${'0'.repeat(20)}`, `uploads&upload-id-marker=${'0'.repeat(16)}`])(
  'a marker before the prefix reveals no other keys (%s)',
  async (query) => {
    await using s3 = await startTestS3Api();
    for (const name of ['secret', 'team/own'])
      await Promise.all([s3.put(`/bucket/${name}`, ''), s3.post(`/bucket/${name}?uploads`)]);
    const Condition = { StringLike: { 's3:prefix': 'team/*' } };
    const key = await s3.createKey('team', [{ Effect: 'Allow', Action: 's3:List*', Resource: '*', Condition }]);
    const { text } = await s3.ask({
      method: 'GET',
      target: withCanonicalQuery(`/bucket?${query}&prefix=team/&key-marker=a`),
      key,
    });
    expect(elementTexts(text, 'Key')).toEqual(['team/own']);
  },
);
