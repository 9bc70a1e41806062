/** `copyset hub import` takes over a repository from the upstream. */
import { randomBytes } from 'node:crypto';
import { expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { runCommand } from '../../support/run-command.ts';
import { patiently, Reader, startUpstream } from './mirror-setup.ts';
import { keysOf, readerOf, startMirror } from './mirror-site.ts';
import { lines, Uploader } from './uploader.ts';

vi.setConfig({ testTimeout: 60_000 });

const weights = randomBytes(MiB).toString('hex');

/** The upstream's `team/model` has four commits in `main`, the tag `v1`, and the branch `try` with one more. */
async function start(settings: Parameters<typeof startMirror>[1] = {}) {
  await using stack = new AsyncDisposableStack();
  const upstream = stack.use(await startUpstream());
  const { uploader, relay } = upstream;
  const push = async (...change: Parameters<Uploader['commit']>) => (await uploader.commit(...change)).body.commitOid;
  await uploader.create();
  await uploader.upload(weights);
  const first = await push([lines.large('weights', weights), lines.file('a', '1')], { summary: 'First' });
  await uploader.send('POST', 'tag/main', { tag: 'v1' });
  const second = await push([lines.file('a', '2')]);
  await uploader.send('POST', 'branch/try');
  await push([lines.file('b', 'tried')], { branch: 'try' });
  await push([lines.file('a', '3')]);
  const site = stack.use(await startMirror(upstream, settings));
  const run = (line: string) => runCommand([...line.split(' '), '--dir', site.directory]);
  const local = new Uploader(`${site.server.endpoint}/_hf/hub`, site.server.credentials);
  const running = stack.move();
  const parts = { upstream, uploader, relay, push, first, second, site, run, local, reader: readerOf(site) };
  return { ...parts, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

async function everything(hub: Uploader, ...revisions: string[]) {
  const describe = async (revision: string) => [await hub.read(revision), await hub.send('GET', `commits/${revision}`)];
  return [await hub.send('GET', 'refs'), ...(await Promise.all(['main', 'try', 'v1', ...revisions].map(describe)))];
}

test('ids, history, branches and tags survive the upstream, each file comes once, and pushes work', async () => {
  await using world = await start();
  const { uploader, relay, run, local, second, reader } = world;
  const counts = { commits: 5, branches: 2, tags: 1, files: 9, fetchedBytes: weights.length + 8 };
  expect((await run('hub import team/model --dry-run')).last).toMatchObject({ state: 'planned', ...counts });
  expect([relay.downloads, await keysOf(world.site.client(), '')]).toEqual([[], []]);

  // The mirror has a part of the repository, and takes the tag for a branch.
  expect(await reader.text('team/model/resolve/v1/weights')).toBe(weights);
  await expect.poll(() => keysOf(world.site.client(), `models/team/model/${world.first}/a`), patiently).toHaveLength(1);
  expect((await local.commit([lines.file('c', '')])).status).toBe(403);
  expect((await run('hub import team/model')).last).toMatchObject({ state: 'imported', ...counts, fetchedBytes: 7 });
  expect(relay.downloads.toSorted()).toEqual(['a', 'a', 'a', 'b', 'weights']);
  relay.failure = 'reset';
  expect(await everything(local, second)).toEqual(await everything(uploader, second));

  expect((await local.commit([lines.file('c', 'ours')])).status).toBe(200);
  expect((await run('hub import team/model')).last).toMatchObject({ state: 'unchanged' });
  expect((await local.read())?.files).toEqual({ a: '3', c: 'ours', weights });
});

test('a history of several pages is complete, and --depth cuts it', async () => {
  await using world = await start();
  const { uploader, run, local, push, first } = world;
  await push([lines.deletedFile('weights')]);
  for (let at = 0; at < 50; at++) await push([lines.file('a', `${at % 2}`)]);
  expect((await run('hub import team/model --dry-run')).last).toMatchObject({ commits: 56 });
  expect((await run('hub import team/model --depth 1')).last).toMatchObject({ commits: 3 });
  expect([await local.read(), await local.read(first)]).toEqual([await uploader.read(), await uploader.read(first)]);
  expect(await local.read(world.second)).toBeUndefined();
});

test('a repository of many files is imported, and keeps them after a commit and a prune', async () => {
  await using world = await start();
  const { upstream, run, local, site, reader } = world;
  await upstream.add('team/wide', Object.fromEntries(Array.from({ length: 510 }, (_, at) => [`${at}`, `${at % 3}`])));
  expect((await run('hub import team/wide')).last).toMatchObject({ files: 510 });
  const body = [{ key: 'header', value: { summary: 'Ours' } }, lines.file('c', 'ours')].map((line) =>
    JSON.stringify(line),
  );
  expect((await local.send('POST', '/api/models/team/wide/commit/main', body.join('\n'))).status).toBe(200);
  expect((await run('hub prune team/wide --keep 0 --yes')).code).toBe(0);
  expect(await keysOf(site.client(), 'models/team/wide/.files/')).toHaveLength(511);
  expect([await reader.text('team/wide/resolve/main/509'), await reader.text('team/wide/resolve/main/c')]).toEqual([
    '2',
    'ours',
  ]);
});

test('a tag with a message is resolved as clients do, and its history is not listed again', async () => {
  await using world = await start();
  const { relay, run, local, first } = world;
  await run('hub import team/model');
  expect((await local.read('v1'))?.commit).toBe(first);
  expect(relay.requests.filter(({ path }) => path.includes('/commits/'))).toHaveLength(2);
});

test('a date in the future is not passed on to later commits', async () => {
  await using world = await start();
  const { relay, run, local } = world;
  relay.changeHistory = (commits) => commits.map((commit) => ({ ...commit, date: '9999-12-31T23:59:59.999Z' }));
  await run('hub import team/model');
  await local.commit([lines.file('c', 'ours')]);
  expect((await local.read())?.files).toMatchObject({ c: 'ours' });
  expect(JSON.stringify((await local.send('GET', 'commits/main')).body)).not.toContain('9999-');
});

test('a history of more than a million records or 10,000 commits needs --depth', async () => {
  await using world = await start();
  const { upstream, relay, run } = world;
  await upstream.add('team/wide', Object.fromEntries(Array.from({ length: 120 }, (_, at) => [`${at}`, 'equal'])));
  const addOlder = (length: number) => (commits: readonly object[]) => [
    ...commits,
    ...Array.from({ length }, (_, at) => ({ ...commits[0], id: `${at}`.padStart(40, 'f') })),
  ];
  relay.changeHistory = addOlder(10_000);
  expect((await run('hub import team/wide')).err).toMatch(/too long.*--depth/);
  relay.changeHistory = addOlder(8999);
  expect((await run('hub import team/wide')).err).toMatch(/9000 commits .* about 1080000 files.*--depth/);
  expect((await run('hub import team/wide --depth 1')).last).toMatchObject({ state: 'imported', commits: 1 });
});

test('after a failure the repository is still a mirror, and a repetition finishes the import', async () => {
  await using world = await start();
  const { uploader, relay, run, local } = world;
  relay.forbidden = /\/resolve\/.*\/b$/;
  expect((await run('hub import team/model')).err).toMatch(/status 403.*run the command again/s);
  expect((await local.commit([lines.file('c', '')])).status).toBe(403);
  relay.forbidden = undefined;
  await expect.poll(async () => (await run('hub import team/model')).code, patiently).toBe(0);
  expect(relay.downloads.filter((name) => name === 'weights')).toHaveLength(1);
  expect(await everything(local)).toEqual(await everything(uploader));
});

test('a push during the import is taken along, and so is a pinned commit of a deleted branch', async () => {
  await using world = await start();
  const { uploader, relay, run, local, push, site } = world;
  await uploader.send('POST', 'branch/gone');
  const pinned = await push([lines.file('only', 'here')], { branch: 'gone' });
  await uploader.send('DELETE', 'branch/gone');
  await world.reader.text('team/model/resolve/main/a');
  await expect.poll(() => relay.downloads, patiently).toEqual(['a']);
  const resume = relay.stallAfter(MiB);
  const importing = run('hub import team/model');
  await vi.waitUntil(() => relay.downloads.includes('weights'), patiently);
  await local.send('GET', `revision/${pinned}`);
  resume();
  expect((await importing).last).toMatchObject({ commits: 6 });
  expect(await keysOf(site.client(), `models/team/model/${pinned}/`)).toHaveLength(3);

  await run('hub rm team/model --yes --force');
  const resumeAgain = relay.stallAfter(0);
  relay.requests.length = 0;
  const again = run('hub import team/model');
  await vi.waitUntil(() => relay.downloads.length > 0, patiently);
  await push([lines.file('a', 'late')]);
  resumeAgain();
  await again;
  expect((await local.read())?.files.a).toBe('late');
});

test('a stored file that is replaced during the import is fetched again', async () => {
  await using world = await start();
  const { uploader, relay, run, local, site } = world;
  expect((await run('hub pull team/model@v1')).code).toBe(0);
  const resume = relay.stallAfter(0);
  relay.requests.length = 0;
  const importing = run('hub import team/model');
  await vi.waitUntil(() => relay.downloads.length > 0, patiently);
  await site.client().putObject({ Bucket: 'hub', Key: `models/team/model/${world.first}/weights`, Body: 'other' });
  resume();
  expect([(await importing).code, relay.downloads]).toEqual([0, expect.arrayContaining(['weights'])]);
  expect(await everything(local)).toEqual(await everything(uploader));
});

test('a fetch that ends after the import does not delete its file', async () => {
  await using world = await start();
  const { relay, run, reader } = world;
  const resume = relay.stallAfter(0);
  const reading = reader.text('team/model/resolve/main/a');
  await vi.waitUntil(() => relay.downloads.length > 0, patiently);
  expect((await run('hub import team/model')).code).toBe(0);
  resume();
  expect([await reading, await reader.text('team/model/resolve/main/a')]).toEqual(['3', '3']);
});

test('a commit that the mirror stores after the import is not left without its files', async () => {
  await using world = await start();
  const { uploader, relay, run, local, push } = world;
  await uploader.send('POST', 'branch/gone');
  const pinned = await push([lines.file('only', 'here')], { branch: 'gone' });
  await uploader.send('DELETE', 'branch/gone');
  const held = Promise.withResolvers<void>();
  relay.hold = { paths: new RegExp(`/tree/${pinned}`), until: held.promise };
  const asking = local.send('GET', `revision/${pinned}`);
  await vi.waitUntil(() => relay.requests.some(({ path }) => path.includes('/tree/')), patiently);
  expect((await run('hub import team/model')).last).toMatchObject({ commits: 5 });
  held.resolve();
  expect([(await asking).status, await local.read(pinned)]).toEqual([404, undefined]);
});

test('the other names of the namespace are served as before', async () => {
  await using world = await start();
  const { upstream, run, reader } = world;
  for (const name of ['team/other', 'datasets/team/texts', 'team/stranger']) await upstream.add(name, { a: name });
  expect((await run('hub import team/model')).err).toContain('copyset hub namespaces --local team');
  expect(await reader.text('team/other/resolve/main/a')).toBe('team/other');

  await run('hub namespaces --local team');
  expect(await run('hub import datasets/team/texts')).toMatchObject({ code: 0, err: '' });
  expect(await reader.text('datasets/team/texts/resolve/main/a')).toBe('datasets/team/texts');
  await run('hub import team/stranger --dry-run');
  expect(await reader.text('team/stranger/resolve/main/a')).toBe('404 RepoNotFound');
});

test('private and gated repositories stay private', async () => {
  await using world = await start();
  const { upstream, relay, run, site, reader } = world;
  await upstream.add('team/secret', { a: 'secret' }, true);
  expect((await run('hub import team/secret')).last).toMatchObject({ isPrivate: true });
  relay.description = { gated: 'manual' };
  expect((await run('hub import team/model')).last).toMatchObject({ isPrivate: true });
  expect([await keysOf(site.client(), 'models/'), await reader.text('team/secret/resolve/main/a')]).toEqual([
    [],
    'secret',
  ]);
  expect(await new Reader(site.server.endpoint).text('team/model/resolve/main/a')).toBe('404 RepoNotFound');
});

test('an import needs s3:ReplicateObject, and replaces nothing', async () => {
  await using world = await start({ hubRepositories: 'team/*' });
  const { upstream, relay, run, site, local } = world;
  await upstream.add('team/secret', { a: 'secret' }, true);
  const importAs = async (Action: readonly string[], name: string) => {
    const policy = JSON.stringify({ Statement: [{ Effect: 'Allow', Action, Resource: 'arn:aws:s3:::hub/models/*' }] });
    const hub = new Uploader(local.endpoint, await site.admin.createKey({ name, policy }));
    return await (await hub.fetch(`/api/models/team/${name}/import`, { method: 'POST' })).text();
  };
  expect(await importAs(['s3:GetObject', 's3:PutObject'], 'model')).toContain('needs s3:ReplicateObject');
  expect(relay.requests).toEqual([]);
  expect(await importAs(['s3:*'], 'secret')).toContain('shows no repository');
  expect((await run('hub import other/model')).err).toContain('hub-repositories');
  relay.renamed.set('team/old', 'team/model');
  expect((await run('hub import team/old')).err).toContain('another name of team/model');
  expect(await keysOf(site.client(), '')).toEqual([]);

  await local.create();
  expect((await run('hub import team/model')).err).toContain('Rename or delete it first');
  await run('mb s3://plain');
  expect((await run('hub import team/model --bucket plain')).err).toContain('hub-upstream');
});
