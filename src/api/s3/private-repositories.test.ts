import { afterAll, expect, test } from 'vitest';
import { elementTexts, startTestS3Api } from '../../../test/support/s3-api.ts';
import { withCanonicalQuery } from '../../../test/support/s3-signer.ts';

const api = await startTestS3Api();
afterAll(() => api[Symbol.asyncDispose]());
const commit = 'c'.repeat(40);
const hidden = ['datasets', 'kernels', 'models'].flatMap((type) =>
  ['a', 'b', 'c'].map((name) => `private/${type}/secret/${name}/${commit}/file`),
);
const published = `models/team/model/${commit}/file`;
const shown = [published, 'private/e', 'private/notes', 'z'];
await api.storage.store.changeBucket('bucket', { versioning: 'enabled' });
for (const key of [...shown, ...hidden]) {
  await api.put(`/bucket/${key}`, 'content');
  await api.ask({ method: 'POST', target: `/bucket/${key}?uploads` });
  await api.ask({ method: 'POST', target: `/bucket/${key}?copyset-lock` });
}
const Resource = ['arn:aws:s3:::bucket', 'arn:aws:s3:::bucket/*'];
const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource };
await api.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement }));

async function anonymous(target: string, init: RequestInit = {}) {
  const response = await fetch(`http://127.0.0.1:${api.server.address.port}/bucket${target}`, init);
  return { status: response.status, text: await response.text() };
}

test('a public policy for the whole bucket opens no private repository', async () => {
  for (const key of hidden) {
    const requests = [
      ...['', '?tagging', '?acl', '-absent'].map((rest) => anonymous(`/${key}${rest}`)),
      ...['HEAD', 'PUT', 'DELETE'].map((method) => anonymous(`/${key}`, { method })),
      anonymous('/copy', { method: 'PUT', headers: { 'x-amz-copy-source': `bucket/${key}` } }),
    ];
    for (const { status } of await Promise.all(requests)) expect(status).toBe(403);
    expect((await api.get(`/bucket/${key}`)).text).toBe('content');
  }
  for (const key of shown) expect((await anonymous(`/${key}`)).text).toBe('content');
});

test('a key needs a grant of its own for a private repository', async () => {
  const read = { Effect: 'Allow', Action: 's3:GetObject' };
  const other = await api.createKey('other', [{ ...read, Resource: 'arn:aws:s3:::other/*' }]);
  const own = await api.createKey('own', [{ ...read, Resource }]);
  const named = await api.createKey('named', [{ ...read, Resource: 'arn:aws:s3:::other/*' }]);
  const byName = { ...Statement, Condition: { StringEquals: { 'aws:username': 'named' } } };
  await api.put('/bucket?policy', JSON.stringify({ Version: '2012-10-17', Statement: [Statement, byName] }));
  const statuses = (name: string | undefined) =>
    Promise.all(
      [other, own, named].map(async (key) => (await api.ask({ method: 'GET', target: `/bucket/${name}`, key })).status),
    );
  expect(await statuses(published)).toEqual([200, 200, 200]);
  expect(await statuses(hidden[0])).toEqual([403, 200, 200]);
});

test('the old versions of a repository that was made private are not public', async () => {
  const statusOfVersion = async (key: string) => {
    const id = (await api.storage.store.head('bucket', key)).versionId;
    return (await anonymous(`/${key}?versionId=${id}`)).status;
  };
  expect(await Promise.all([published, hidden[0] ?? '', 'z'].map(statusOfVersion))).toEqual([403, 403, 200]);
});

test('a listing of versions shows strangers no file or commit of a repository', async () => {
  for (const query of ['', '&max-keys=1', '&delimiter=file', '&prefix=models%2Fteam%2Fmodel%2F&delimiter=%2F']) {
    expect(await anonymous(`?versions${query}`)).toEqual({ status: 403, text: expect.not.stringContaining(commit) });
    expect((await api.get(withCanonicalQuery(`/bucket?versions${query}`))).text).toContain(commit);
  }
});

test.each([
  ['list-type=2&max-keys', 'continuation-token', 'NextContinuationToken'],
  ['max-keys', 'marker', 'NextMarker'],
  ['versions&prefix=p&max-keys', 'key-marker', 'NextKeyMarker'],
  ['uploads&max-uploads', 'key-marker', 'NextKeyMarker'],
])('the listing ?%s leaves private repositories out, also of its markers', async (query, marker, next) => {
  const prefix = new URLSearchParams(query).get('prefix') ?? '';
  for (const size of [1, 2, 3, 1000]) {
    const keys: string[] = [];
    for (let after = '', isTruncated = true; isTruncated;) {
      const { text } = await anonymous(`?${query}=${size}${after && `&${marker}=${encodeURIComponent(after)}`}`);
      isTruncated = elementTexts(text, 'IsTruncated')[0] === 'true';
      expect(elementTexts(text, 'Key')).not.toEqual([]);
      keys.push(...elementTexts(text, 'Key'));
      after = elementTexts(text, next)[0] ?? keys.at(-1) ?? '';
      expect(text + Buffer.from(after, 'base64url').toString()).not.toContain('secret');
    }
    expect(keys).toEqual(shown.filter((key) => key.startsWith(prefix)));
  }
  expect((await api.get(withCanonicalQuery(`/bucket?${query}=1000`))).text).toContain(hidden[0]);
});

test('prefixes, delimiters, locks and checkpoints reveal no name either', async () => {
  for (const query of ['prefix=private/&delimiter=/', 'delimiter=secret', 'marker=private/models/s'])
    expect(await anonymous(`?${query}`)).toEqual({ status: 200, text: expect.not.stringMatching(/(models|sets)\/se/) });
  const refused = ['prefix=private/models/', 'copyset-locks', 'copyset-checkpoints&prefix=private/'];
  for (const query of refused) expect((await anonymous(`?${query}`)).status).toBe(403);
  expect((await anonymous('?copyset-locks&prefix=models/')).text).toContain(published);
});

test('a copy that waits to be published in a public repository is not public yet', async () => {
  const key = 'models/team/model/.hub/incoming/copies/0123456789abcdef/file';
  await api.put(`/bucket/${key}`, 'content');
  expect((await anonymous(`/${key}`)).status).toBe(403);
  expect((await api.get(`/bucket/${key}`)).text).toBe('content');
});
