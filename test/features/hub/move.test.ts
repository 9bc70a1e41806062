/** Renames a repository, and changes its visibility. interrupted-moves.nightly.test.ts interrupts moves. */
import { expect, test } from 'vitest';
import { allow, configPath, hubRequests, model, publicPolicy } from './read-requests.ts';
import { storeRepository } from './stored-repository.ts';
import { leftoversIn, movedModel, visibleCommits } from './stored-state.ts';
import { lines, startWithModel, Uploader } from './uploader.ts';

const rename = (hub: Uploader, toRepo: string, fromRepo = 'team/model') =>
  hub.send('POST', '/api/repos/move', { fromRepo, toRepo, type: 'model' });

test('a renamed repository keeps its commits and tags, and its new namespace becomes local', async () => {
  await using hub = await startWithModel();
  const { commitOid } = (await hub.commit([lines.file('a', '1')])).body;
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  await hub.commit([lines.file('a', '2')]);
  const before = await visibleCommits(hub.store);
  await hub.create({ name: 'taken', private: true });
  const refused = [['team/taken'], ['team/model'], ['api/model'], ['bare'], ['team/new', 'team/none']] as const;
  const statuses = await Promise.all(refused.map(async ([to, from]) => (await rename(hub, to, from)).status));
  expect(statuses).toEqual([409, 409, 400, 400, 404]);

  for (const _ of ['first', 'repeated']) expect((await rename(hub, 'lab/new')).status).toBe(200);
  expect(await visibleCommits(hub.store, { ...model, id: 'lab/new' })).toEqual(before);
  expect((await hub.send('GET', '/api/models/lab/new/revision/v1')).body).toMatchObject({
    id: 'lab/new',
    sha: commitOid,
  });
  expect((await hub.api.keys()).filter((key) => key.startsWith('models/team/'))).toEqual([]);
  expect((await hub.store.headBucket('bucket')).hubNamespaces?.entries).toMatchObject([
    { name: 'team' },
    { name: 'lab' },
  ]);

  await hub.create();
  expect((await rename(hub, 'lab/new')).status).toBe(409);
  await hub.remove();
  expect([(await rename(hub, 'team/model', 'lab/new')).status, await visibleCommits(hub.store)]).toEqual([200, before]);
});

test('a repository that becomes private is closed to the public, also over S3', async () => {
  await using hub = await startWithModel();
  const { commitOid } = (await hub.commit([lines.file('config.json', '{}')])).body;
  await hub.store.changeBucket('bucket', { policy: publicPolicy(allow('s3:GetObject', 'models/*')) });
  const { origin } = new URL(hub.endpoint);
  const publicly = async () => [
    (await hubRequests(origin)(configPath)).status,
    (await fetch(`${origin}/bucket/models/team/model/${commitOid}/config.json`)).ok,
  ];
  for (const _ of ['first', 'repeated'])
    expect((await hub.send('PUT', 'settings', { private: true })).status).toBe(200);
  expect([await publicly(), (await hub.read())?.commit]).toEqual([[404, false], commitOid]);
  await hub.commit([lines.file('more', '')]);
  expect((await hub.send('PUT', 'settings', { visibility: 'public' })).status).toBe(200);
  expect([await publicly(), await leftoversIn(hub.store)]).toEqual([[200, true], []]);
  expect((await visibleCommits(hub.store, movedModel)).commits.size).toBe(0);
});

test.for([
  ['s3:GetObject', 'models/team/model/*/secret'],
  ['s3:DeleteObject', 'models/team/model/*/secret'],
  ['s3:PutObject', 'models/team/new/*/secret'],
] as const)('a move without %s for %s changes nothing', async ([action, key]) => {
  await using hub = await startWithModel();
  await hub.commit([lines.file('open', '1'), lines.file('secret', '2')]);
  const before = await hub.api.keys();
  const mover = Uploader.of(
    hub.api,
    await hub.api.createKey('mover', [allow('s3:*', '*'), { ...allow(action, key), Effect: 'Deny' }]),
  );
  expect([(await rename(mover, 'team/new')).status, await hub.api.keys()]).toEqual([403, before]);
});

test('a mirror cannot be moved, and a restriction of the namespaces applies', async () => {
  await using hub = await startWithModel();
  await hub.store.changeBucket('bucket', { hubNamespaces: { declare: { isRestricted: true } } });
  expect((await rename(hub, 'other/model')).body.error).toContain('not a local namespace');
  await hub.changeDocument({ upstream: 'https://example.com' });
  for (const reply of [rename(hub, 'team/new'), hub.send('PUT', 'settings', { private: true })])
    expect((await reply).body.error).toContain('is a mirror');
});

test('a move brings no forged commit to another namespace', async () => {
  await using hub = await startWithModel();
  const { commitOid } = (await hub.commit([lines.file('code.py', 'good')])).body;
  const ofTeam = ['Get', 'Put', 'Delete'].map((verb) => allow(`s3:${verb}Object`, 'models/team/*'));
  const key = await hub.api.createKey('eve', [...ofTeam, allow('s3:*', 'models/eve/*')]);
  const eve = Uploader.of(hub.api, key);
  const forged = await storeRepository(hub.store, { ...model, id: 'eve/model' }, { 'code.py': 'evil' });
  const folder = '/bucket/models/eve/model';
  const body = JSON.stringify({ ...forged, id: commitOid });
  await hub.api.ask({ method: 'PUT', target: `${folder}/.hub/commits/${commitOid}.json`, body, key });
  const headers = [['x-amz-copy-source', `${folder}/${forged.id}/code.py`]] as const;
  await hub.api.ask({ method: 'PUT', target: `${folder}/${commitOid}/code.py`, headers, key });

  expect((await rename(eve, 'team/old')).status).toBe(200);
  const { error } = (await rename(eve, 'team/model', 'eve/model')).body;
  expect([await hub.read(commitOid), error]).toEqual([undefined, expect.stringContaining('s3:ReplicateObject')]);
});

test('a move does not tell a stranger whether its target exists', async () => {
  await using hub = await startWithModel();
  const commit = (await hub.read())?.commit ?? '';
  await hub.changeDocument({ tags: Array.from({ length: 400 }, (_, at) => ({ name: `v${at}`, commit })) });
  const stranger = Uploader.of(hub.api, await hub.api.createKey('eve', [allow('s3:*', 'models/eve/*')]));
  await stranger.create({ organization: 'eve' });
  for (const from of ['eve/none', 'eve/model']) {
    const answer = async (to: string) => JSON.stringify(await rename(stranger, to, from)).replaceAll(to, '');
    expect(await answer('team/model')).toBe(await answer('team/none'));
  }
});
