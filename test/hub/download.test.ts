import { expect, test } from 'vitest';
import { makeToken } from '../../src/hub-format/tokens.ts';
import { startTestS3Api, testKey } from '../support/s3-api.ts';
import { storeRepository } from './stored-repository.ts';

test('a token reads the files of a repository, and nobody else does', async () => {
  await using api = await startTestS3Api();
  const place = { type: 'models', id: 'team/model', isPrivate: false } as const;
  const commit = await storeRepository(api.storage.store, place, { 'a/config.json': '{"a":1}' });
  const url = `http://127.0.0.1:${api.server.address.port}/_hf/bucket/team/model/resolve/main/a/config.json`;
  const get = (token: string) => fetch(url, { headers: { authorization: `Bearer ${token}` } });

  const response = await get(makeToken(testKey, testKey.secretAccessKey, 'bucket'));
  expect([await response.text(), response.headers.get('x-repo-commit')]).toEqual(['{"a":1}', commit.id]);
  expect((await get(makeToken(testKey, testKey.secretAccessKey, 'other'))).status).toBe(401);
  expect((await get('hf_ofThePublicHub')).headers.get('x-error-code')).toBe('RepoNotFound');
});
