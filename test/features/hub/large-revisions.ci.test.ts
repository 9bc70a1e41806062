/** A revision with many files shares them with other commits, and gets its prefix on demand. */
import { expect, test, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { pick, seededRandom } from '../../../src/base/random.ts';
import {
  commitKey,
  folderOf,
  listKey,
  listsPrefix,
  revisionPrefix,
  sharedPrefix,
} from '../../../src/contracts/hub/layout.ts';
import { dataSetsLevel } from '../../../src/contracts/storage/format-level.ts';
import { prune, squash } from '../../../src/features/hub/changes/discard.ts';
import type { FileChange } from '../../../src/features/hub/changes/file-changes.ts';
import { createRef } from '../../../src/features/hub/changes/refs.ts';
import { createRepository, readAgain } from '../../../src/features/hub/changes/repository.ts';
import { objectsBelow } from '../../../src/features/hub/listings.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { quotaUsage, setQuota } from '../../../src/store/catalog/quotas.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { lifecycleOf, passesOf } from '../../support/lifecycle.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { runWithText } from '../../support/run-command.ts';
import { replayWith, seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { commitTo, small, writerOf } from './interrupted-runs.ts';
import { allow, model, publicPolicy } from './read-requests.ts';
import { bucketOf, type Files, leftoversIn, setFormatLevel, visibleCommits } from './stored-state.ts';
import { lines, manyFiles, startWithModel, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 60_000 });

const objectsIn = (store: ObjectStore, prefix = '') => Array.fromAsync(objectsBelow(bucketOf(store), prefix));
const bytesOf = (objects: readonly { bytes: number }[]) => objects.reduce((sum, { bytes }) => sum + bytes, 0);

async function startWithManyFiles() {
  const hub = await startWithModel();
  const first = (await hub.commit(manyFiles)).body.commitOid;
  const second = (await hub.commit([lines.file('data/0', 'new'), lines.deletedFile('data/1')])).body.commitOid;
  const text = async (path: string, client: Uploader = hub) =>
    (await client.fetch(`/team/model/resolve/${path}`)).text();
  return Object.assign(hub, { first, second, text });
}

test('a commit stores its changed files and two small documents', async () => {
  await using hub = await startWithManyFiles();
  const before = await objectsIn(hub.store);
  await hub.upload('weights');
  await hub.commit([lines.large('weights', 'weights')]);
  for (let at = 1; at < 32; at++) await hub.commit([lines.file(`more/${at}`, 'x')]);
  const after = await objectsIn(hub.store);
  expect(after.length - before.length).toBe(3 * 32);
  expect(bytesOf(after) - bytesOf(before)).toBeLessThan(32 * 1500);
  const head = await bucketOf(hub.store).readCommit(model, (await hub.send('GET', 'revision/main')).body.sha);
  expect(head?.lists?.length).toBeLessThanOrEqual(6);
  const texts = ['main/data/0', `${hub.first}/data/0`, 'main/data/7', 'main/weights'].map((path) => hub.text(path));
  expect(await Promise.all(texts)).toEqual(['new', '0', '7', 'weights']);
  expect([await hub.actionsFor('weights'), head?.files.length]).toEqual([undefined, manyFiles.length - 1 + 32]);
  // A reader who does not know about shared files must not take the changed ones for the whole revision.
  expect(await objectsIn(hub.store, revisionPrefix(model, hub.second))).toEqual([]);
});

test('a store keeps the earlier format until its level is raised, and the prefixes of that time stay', async () => {
  await using hub = await startWithModel();
  await setFormatLevel(hub.api.storage.kv, dataSetsLevel - 1);
  await hub.commit(manyFiles);
  const old = (await hub.commit([lines.file('a', 'a')])).body.commitOid;
  expect(JSON.parse((await hub.api.get(`/bucket/${commitKey(model, old)}`)).text)).toMatchObject({ format: 1 });
  expect((await hub.api.keys()).filter((key) => /\/(\.files|lists)\//.test(key))).toEqual([]);
  await setFormatLevel(hub.api.storage.kv);
  await hub.commit([lines.file('b', 'b')]);
  expect(await objectsIn(hub.store, revisionPrefix(model, old))).toHaveLength(manyFiles.length + 1);
  await hub.send('POST', 'prune', { keep: 1 });
  expect(await objectsIn(hub.store, revisionPrefix(model, old))).toEqual([]);
  expect((await visibleCommits(hub.store)).main).toMatchObject({ a: 'a', b: 'b', 'data/500': '500' });
});

test('hub path fills the prefix of a head for any reader, and that of another commit only for a writer', async () => {
  await using sandbox = await CommandSandbox.start();
  const { store, kv } = sandbox.api.storage;
  await setFormatLevel(kv);
  const hub = Uploader.of(sandbox.api);
  await hub.create();
  const first = (await hub.commit(manyFiles)).body.commitOid;
  const head = (await hub.commit([lines.file('more', 'more')])).body.commitOid;
  const path = (name: string) => runWithText(['hub', 'path', name, '--bucket', 'bucket'], sandbox.environment, false);
  await sandbox.api.put('/bucket?policy', publicPolicy(allow('s3:GetObject', '*')));
  expect((await fetch(`${hub.endpoint}/api/models/team/model/fill-prefix/main`, { method: 'POST' })).status).toBe(401);

  await sandbox.usePolicy([{ Effect: 'Allow', Action: ['s3:GetObject', 's3:ListBucket'], Resource: '*' }]);
  expect((await sandbox.run('hub', 'ls', '--bucket', 'bucket')).lines).toMatchObject([
    { files: manyFiles.length + 1, missingFiles: 0 },
  ]);
  const printed = { code: 0, out: `s3://bucket/${revisionPrefix(model, head)}\n`, err: '' };
  expect(await Promise.all([path('team/model'), path('team/model')])).toEqual([printed, printed]);
  expect(await objectsIn(store, revisionPrefix(model, head))).toHaveLength(manyFiles.length + 1);
  expect(await path(`team/model@${first}`)).toMatchObject({ out: '', err: expect.stringContaining('use a tag') });

  expect((await hub.send('POST', `fill-prefix/${first}`)).status).toBe(200);
  expect((await path(`team/model@${first}`)).out).toContain(first);
  expect((await visibleCommits(store)).commits.get(first)?.['data/9']).toBe('9');

  await hub.commit([lines.file('more', 'changed')]);
  await store.delete('bucket', `${sharedPrefix(model, folderOf(first))}data/9`);
  expect(await path('team/model')).toMatchObject({ code: 3, out: '', err: expect.stringContaining('lacks 1 of 502') });
});

test('a policy for a file or for the prefix of a commit applies to shared files', async () => {
  await using hub = await startWithManyFiles();
  const deny = { ...allow('s3:GetObject', '*/data/5', `${revisionPrefix(model, hub.first)}*`), Effect: 'Deny' };
  const key = await hub.api.createKey('limited', [allow('s3:GetObject', '*'), allow('s3:PutObject', '*'), deny]);
  const limited = Uploader.of(hub.api, key);
  const statusOf = async (path: string) => (await limited.fetch(`/team/model/resolve/${path}`)).status;
  expect(await Promise.all(['main/data/4', 'main/data/5', `${hub.first}/data/4`].map(statusOf))).toEqual([
    200, 403, 403,
  ]);
  expect((await limited.fetch(`/team/model/raw/${hub.first}/data/4`)).status).toBe(403);
  for (const revision of ['main', hub.first])
    expect((await limited.send('POST', `fill-prefix/${revision}`)).status).toBe(403);
  // The denial covers neither the shared object, nor the other revisions that have it.
  const shared = `/bucket/${sharedPrefix(model, folderOf(hub.first))}data/4`;
  expect((await hub.api.ask({ method: 'GET', target: shared, key })).status).toBe(200);
  const forged = { method: 'PUT', target: `/bucket/${listKey(model, folderOf(hub.first))}`, body: '{}', key };
  expect((await hub.api.ask(forged)).status).toBe(403);

  const keep = { ...allow('s3:DeleteObject', '*/data/0'), Effect: 'Deny' };
  const pruner = Uploader.of(hub.api, await hub.api.createKey('pruner', [allow('s3:*', '*'), keep]));
  expect([(await pruner.send('POST', 'prune', { keep: 0 })).status, await hub.text(`${hub.first}/data/0`)]).toEqual([
    403,
    '0',
  ]);
});

test('a key that may read only what everybody may read fills no prefix', async () => {
  await using hub = await startWithManyFiles();
  await hub.api.put('/bucket?policy', publicPolicy(allow('s3:GetObject', '*')));
  const tenant = Uploader.of(hub.api, await hub.api.createKey('tenant', [allow('s3:*', 'other/*')]));
  expect([await hub.text('main/data/7', tenant), (await tenant.send('POST', 'fill-prefix/main')).status]).toEqual([
    '7',
    403,
  ]);
  expect(await objectsIn(hub.store, revisionPrefix(model, hub.second))).toEqual([]);
});

test('a full bucket refuses to fill a prefix, and a prune still frees the unused files', async () => {
  await using hub = await startWithManyFiles();
  const { kv } = hub.api.storage;
  const limit = (bytes: number) => setQuota(kv, 'bucket', bytes, { clock: systemClock });
  await limit(2 ** 30);
  await limit((await quotaUsage(kv, (await findBucket(kv, 'bucket')).record))?.bytes ?? 0);
  expect(await hub.send('POST', 'tag/main', { tag: 'v1' })).toMatchObject({
    status: 413,
    body: { error: expect.stringContaining('prefix') },
  });
  expect((await hub.send('POST', 'prune', { keep: 0 })).status).toBe(200);
  expect([(await objectsIn(hub.store, sharedPrefix(model))).length, await leftoversIn(hub.store)]).toEqual([
    manyFiles.length - 1,
    [],
  ]);
});

test.each(['list', 'commit'])('no shared file is removed while the %s of a branch is missing', async (kind) => {
  await using hub = await startWithManyFiles();
  await hub.store.delete(
    'bucket',
    kind === 'list' ? listKey(model, folderOf(hub.second)) : commitKey(model, hub.second),
  );
  const { status, body } = await hub.send('POST', 'prune', { keep: 0 });
  expect([status, body.error]).toEqual([500, expect.any(String)]);
  expect(await objectsIn(hub.store, sharedPrefix(model))).toHaveLength(manyFiles.length + 1);
  expect([(await hub.remove()).status, await hub.api.keys()]).toEqual([200, []]);
});

test('no shared file is removed while a list lacks files of its commit', async () => {
  await using hub = await startWithManyFiles();
  const target = `/bucket/${listKey(model, folderOf(hub.first))}`;
  const list = JSON.parse((await hub.api.get(target)).text) as { entries: object[] };
  await hub.api.put(target, JSON.stringify({ ...list, entries: list.entries.slice(0, 100) }));
  await expect(prune(writerOf(hub.store, {}), model, { keep: 0, dryRun: false })).rejects.toThrow('Restore that list');
  expect(await objectsIn(hub.store, sharedPrefix(model))).toHaveLength(manyFiles.length + 1);
});

test('a lifecycle rule spares shared files and their lists', async () => {
  await using hub = await startWithManyFiles();
  const keys = await hub.api.keys();
  await hub.upload('never committed');
  await hub.store.changeBucket('bucket', { lifecycle: lifecycleOf({ expireAtMs: 0 }) });
  await passesOf(hub.api.storage.context).round();
  expect(await hub.api.keys()).toEqual(keys);
});

test('a shared file that was replaced over S3 is neither served nor copied', async () => {
  await using hub = await startWithManyFiles();
  await hub.api.put(`/bucket/${sharedPrefix(model, folderOf(hub.first))}data/7`, '8');
  expect(await hub.text('main/data/7')).toContain('replaced over S3');
  expect((await hub.send('POST', 'fill-prefix/main')).body.error).toContain('replaced over S3');
  expect((await bucketOf(hub.store).readCommitDocument(model, hub.second))?.isFilled).toBeUndefined();
});

test.each(seedsToRun(1, sized({ sample: 3, full: 60 })))('shared files match a model, seed %i', async (seed) => {
  const random = seededRandom(seed);
  const { store, kv } = await startMemoryStorage({ volumes: 1, bucketDefaults: { copies: 1, writeQuorum: 1 } });
  await setFormatLevel(kv);
  await store.createBucket('bucket');
  if (seed % 2 === 0) await store.changeBucket('bucket', { versioning: 'enabled' });
  const writer = writerOf(store, { maxCopiedFiles: 4 });
  await createRepository(writer, model);
  const replay = replayWith(seed, 'test/features/hub/large-revisions.ci.test.ts');
  const known = (await visibleCommits(store)).commits;
  let files: Files = {};
  const change = (): FileChange => {
    const [folder, text] = [`${random.integer(3)}`, `${random.integer(100)}`];
    const path = `${folder}/${random.integer(12)}`;
    const of = pick(random, ['folder', 'file', 'file', 'file', 'file', 'file'] as const);
    if (!(path in files) || random.integer(2) === 0) {
      files = { ...files, [path]: text };
      return small(path, text);
    }
    const stays = ([each]: [string, string]) => (of === 'file' ? each !== path : !each.startsWith(`${folder}/`));
    files = Object.fromEntries(Object.entries(files).filter(stays));
    return { kind: 'deletion', of, path: of === 'file' ? path : folder };
  };
  for (let step = 0; step < 60; step++) {
    known.set(await commitTo(writer, ...Array.from({ length: pick(random, [1, 1, 1, 2, 3, 20]) }, change)), files);
    const action = random.integer(20);
    if (action === 0) await createRef(writer, model, { kind: 'tag', name: `v${step}` }, 'main');
    if (action === 1 || action === 2) await prune(writer, model, { keep: random.integer(4), dryRun: false });
    const request = { branch: 'main', title: `Squash ${step}`, author: 'test', maxCopiedFiles: 4 };
    if (action === 3) known.set(await squash(writer, await readAgain(writer.bucket, model), request), files);
    if (action > 5) continue;
    const { commits, main } = await visibleCommits(store);
    expect(main, replay).toEqual(files);
    for (const [id, stored] of commits) expect(stored, replay).toEqual(known.get(id));
    expect(await leftoversIn(store), replay).toEqual([]);
  }
  expect((await visibleCommits(store)).main, replay).toEqual(files);
  expect(await objectsIn(store, listsPrefix(model)), replay).not.toEqual([]);
});
