/** What SECURITY.md says about keys that may only create objects. */
import { expect, test } from 'vitest';
import { startTestS3Api } from '../../support/s3-api.ts';
import { checkpointPassesOf, putRule } from './support.ts';

test('a key that only creates objects makes a rule delete in its own run, and versioning keeps the data', async () => {
  await using api = await startTestS3Api();
  const { store, services, context } = api.storage;
  await store.createBucket('runs');
  await store.changeBucket('runs', { versioning: 'enabled' });
  await putRule(store, {});
  const { headers } = await api.put('/runs/own/1', 'real');
  await api.put('/runs/own/2', 'real', [['x-amz-tagging', 'copyset-keep=']]);
  for (const step of [1, 2]) await services.checkpoints.commitCheckpoint('runs', { path: `own/${step}`, step });

  const Condition = { Null: { 's3:if-none-match': 'false' } };
  const key = await api.createKey('job', [
    { Effect: 'Allow', Action: 's3:ListBucket', Resource: '*' },
    { Effect: 'Allow', Action: 's3:PutObject', Resource: 'arn:aws:s3:::runs/own/*', Condition },
  ]);
  const commit = async (query: string) =>
    (await api.ask({ method: 'POST', key, target: `/runs?copyset-commit&prefix=own%2F${query}` })).status;
  for (const step of [8, 9]) {
    await api.ask({ method: 'PUT', key, body: 'fake', target: `/runs/own/${step}`, headers: [['if-none-match', '*']] });
    expect(await commit(`${step}&step=${step}`)).toBe(200);
  }
  // The key cannot replace an object, so it can neither remove a tag nor renew a commit.
  expect((await api.ask({ method: 'PUT', key, body: 'fake', target: '/runs/own/2' })).status).toBe(403);
  expect(await commit('2&copied=true')).toBe(403);

  await checkpointPassesOf(context).round();
  const { objects } = await store.list('runs', { prefix: 'own/', delimiter: '/', after: '', limit: 10 });
  expect(objects.map((each) => each.key)).toEqual(['own/2', 'own/8', 'own/9']);
  expect((await api.get(`/runs/own/1?versionId=${headers.get('x-amz-version-id')}`)).text).toBe('real');
});
