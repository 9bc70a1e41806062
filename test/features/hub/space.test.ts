/** Frees space: by pruning, by squashing, and by the cleanup of leftovers. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { incomingPrefix, repositoryKey, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { bodyOf } from '../../../src/features/hub/hub-bucket.ts';
import { versionsBelow } from '../../../src/features/hub/listings.ts';
import { setQuota } from '../../../src/store/catalog/quotas.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { model } from './read-requests.ts';
import { bucketOf, cleanUp, leftoversIn, visibleCommits } from './stored-state.ts';
import { lines, startWithModel, type Uploader } from './uploader.ts';

async function commitEach(hub: Uploader, ...contents: readonly string[]): Promise<string[]> {
  const ids = [];
  for (const content of contents) ids.push((await hub.commit([lines.file('a', content)])).body.commitOid);
  return ids;
}

const versionsOf = (store: ObjectStore, prefix: string) => Array.fromAsync(versionsBelow(bucketOf(store), prefix));
const headers = { metadata: {} };

test('a prune keeps tags and the newest commits, and the history ends where it has cut', async () => {
  await using hub = await startWithModel();
  const [first, second, third, fourth] = await commitEach(hub, '1', '22', '3', '4');
  await hub.send('POST', `tag/${first}`, { tag: 'v1' });
  const planned = await hub.send('POST', 'prune', { keep: 2, dryRun: true });
  expect(planned.body).toMatchObject({ kept: 3, removed: [{ id: second, files: 1, bytes: 2 }, { files: 0 }] });
  expect((await hub.read(second))?.files).toEqual({ a: '22' });
  expect(await hub.send('POST', 'prune', { keep: 2 })).toEqual(planned);
  expect([await hub.read(second), (await hub.read('v1'))?.files]).toEqual([undefined, { a: '1' }]);
  expect((await hub.send('GET', 'commits/main')).body).toMatchObject([{ id: fourth }, { id: third }]);
  expect(await leftoversIn(hub.store)).toEqual([]);
});

test('a lifecycle rule spares revisions, but neither leftovers nor objects with similar keys', async () => {
  await using hub = await startWithModel();
  const [first] = await commitEach(hub, '', '2');
  const keys = await hub.api.keys();
  await hub.upload('never committed');
  await hub.store.put('bucket', `models/team/other/${first}/a`, { body: bodyOf(Buffer.from('x')), headers });
  await hub.store.changeBucket('bucket', { lifecycle: lifecycleOf({ expireAtMs: 0 }) });
  await passesOf(hub.api.storage.context).round();
  expect(await hub.api.keys()).toEqual(keys);
  expect((await hub.read(first))?.files).toEqual({ a: '' });
});

test('a squash drops the old commits that no other ref has in its history', async () => {
  await using hub = await startWithModel();
  const [first] = await commitEach(hub, '1', '2', '3');
  await hub.send('POST', 'branch/old', { startingPoint: first });
  await hub.send('POST', 'super-squash/main', { message: 'Squashed' });
  expect((await hub.send('GET', 'commits/main')).body).toMatchObject([{ title: 'Squashed' }]);
  const { commits } = await visibleCommits(hub.store);
  expect([...commits.values()].map(({ a = '' }) => a).toSorted()).toEqual(['', '1', '3']);
});

test('a full bucket refuses a commit, but can be pruned and emptied', async () => {
  await using hub = await startWithModel();
  await commitEach(hub, '1'.repeat(10_000), '2'.repeat(10_000));
  const limit = (bytes: number) => setQuota(hub.api.storage.kv, 'bucket', bytes, { clock: systemClock });
  await limit(25_000);
  expect((await hub.commit([lines.file('b', '3'.repeat(10_000))])).body.error).toContain('quota');
  expect(await leftoversIn(hub.store)).toEqual([]);
  await limit(1000);
  expect((await hub.send('POST', 'prune', { keep: 1 })).body).toMatchObject({ kept: 1 });
  expect([(await visibleCommits(hub.store)).commits.size, await leftoversIn(hub.store)]).toEqual([1, []]);
  expect([(await hub.remove()).status, await hub.api.keys()]).toEqual([200, []]);
});

test('a repository whose document is damaged can be deleted', async () => {
  await using hub = await startWithModel();
  await hub.store.put('bucket', repositoryKey(model), { body: bodyOf(Buffer.from('{')), headers });
  expect([(await hub.remove()).status, await hub.api.keys(), (await hub.remove()).status]).toEqual([200, [], 404]);
});

test('leftovers go with all their versions after the grace period, and other data stays', async () => {
  await using hub = await startWithModel();
  const { store } = hub;
  await store.changeBucket('bucket', { versioning: 'enabled' });
  await hub.upload('never committed');
  const others = [`models/team/other/${'0'.repeat(40)}/file`, 'models/team/model/checkpoint'];
  await store.put('bucket', others[0] ?? '', { body: bodyOf(Buffer.from('x')), headers });
  for (const key of [others[1] ?? '', `${incomingPrefix(model)}xet/1`])
    await store.createUpload('bucket', key, { headers });
  await cleanUp(store, 0);
  expect(await leftoversIn(store)).toHaveLength(4);
  await cleanUp(store);
  expect([await leftoversIn(store), await versionsOf(store, incomingPrefix(model))]).toEqual([others, []]);
});

test('a forged entry does not destroy the versions of a finished commit', async () => {
  await using hub = await startWithModel();
  await hub.store.changeBucket('bucket', { versioning: 'enabled' });
  const [commit = ''] = await commitEach(hub, '1', '2');
  await hub.changeDocument({ unlisted: [{ commit, since: new Date(0).toISOString() }] });
  await cleanUp(hub.store);
  const versions = await versionsOf(hub.store, revisionPrefix(model, commit));
  expect(versions).toMatchObject([{ isDeleteMarker: true }, { bytes: 1 }]);
});

test('with object lock, commits work, and locked leftovers get a delete marker', async () => {
  await using hub = await startWithModel();
  await hub.store.changeBucket('bucket', { versioning: 'enabled' });
  await hub.store.changeBucket('bucket', { objectLock: { defaultRetention: { mode: 'COMPLIANCE', days: 30 } } });
  for (const content of ['committed', 'abandoned']) await hub.upload(content);
  await hub.commit([lines.large('a', 'committed')]);
  await hub.commit([lines.file('b', ''), lines.deletedFile('missing')]);
  await cleanUp(hub.store);
  expect([(await hub.read())?.files, await leftoversIn(hub.store)]).toEqual([{ a: 'committed' }, []]);
  expect(await versionsOf(hub.store, incomingPrefix(model))).toHaveLength(4);
});

test('the open uploads of a mirror go with their commit, or after the grace period', async () => {
  await using hub = await startWithModel();
  const keys = (await commitEach(hub, '1', '2')).map((id) => `${revisionPrefix(model, id)}weights`);
  for (const key of keys) await hub.store.createUpload('bucket', key, { headers });
  await cleanUp(hub.store);
  expect(await leftoversIn(hub.store)).toEqual(keys.toSorted());
  await hub.changeDocument({ upstream: 'https://example.com' });
  await hub.send('POST', 'prune', { keep: 0 });
  expect(await leftoversIn(hub.store)).toEqual(keys.slice(1));
  await cleanUp(hub.store);
  expect(await leftoversIn(hub.store)).toEqual([]);
});
