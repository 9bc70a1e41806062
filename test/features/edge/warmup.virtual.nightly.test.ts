/** `copyset warmup --edge`, with a site and its members in this process. */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { locateDataSet } from '../../../src/cli/client/scheduling/data-set.ts';
import { scoreMachines } from '../../../src/cli/client/scheduling/extender.ts';
import { followAdvice, remedyByHand } from '../../support/advice.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'models';
const [blockBytes, model] = [MiB, randomBytes(12 * MiB)];
const patiently = { timeout: 30_000 };
let folder: string;
let site: TestSite;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-warmup-'));
  const masterKeyFile = join(folder, 'key');
  await runCommand(['encryption', 'create-master-key', masterKeyFile]);
  site = await TestSite.start('main', { masterKeyFile, metricsListen: '127.0.0.1:0' });
  await site.admin.createBucket({ bucket: Bucket, blockBytes });
  await site.client().putObject({ Bucket, Key: 'llama/weights', Body: model });
});

afterAll(async () => {
  await site[Symbol.asyncDispose]();
  await rm(folder, { recursive: true });
});

const run = (line: string) => runCommand([...line.split(' '), '--dir', site.directory]);
const asMember = (machine: string) => ({ machine, memberListen: { host: '127.0.0.1', port: 0 } });
const pinsOf = async (edge: string) => (await site.admin.status({})).edges?.find(({ name }) => name === edge)?.pins;
const scrape = async () => (await fetch(`${(await site.admin.status({})).metrics}/metrics`)).text();
const whenListed = (member: TestEdge, count: number) =>
  vi.waitUntil(() => member.status.fleet?.members.length === count, patiently);

function addMember(first: TestEdge, machine: string): Promise<TestEdge> {
  return TestEdge.start({ addEdge: async () => first.grant }, first.grant.name, [Bucket], asMember(machine));
}

test.concurrent('members share a pin, and serve all of it without the site, also after a restart', async () => {
  await using a = await TestEdge.start(site.admin, 'shared', [Bucket], asMember('a'));
  await using b = await addMember(a, 'b');
  await whenListed(b, 2);
  const { code, last } = await run('warmup s3://models/llama --edge shared');
  expect([code, last]).toMatchObject([0, { state: 'done', done: model.length, total: model.length }]);
  expect(a.status.pinnedBytes + b.status.pinnedBytes).toBe(model.length);
  for (const member of [a, b]) member.link.cut('reset');
  const { pins } = b.status;
  expect((await download(a.client(), Bucket, 'llama/weights')).equals(model)).toBe(true);
  await expect(b.restart()).rejects.toThrow('--member-listen');
  await b.restart(asMember('b'));
  expect(b.status.pins).toEqual(pins);
  expect((await download(b.client(), Bucket, 'llama/weights')).equals(model)).toBe(true);
  expect((await b.run('warmup', '--evict', 's3://models/llama')).err).toContain('--edge shared --evict');
});

test.concurrent('a repeated warmup waits for the new objects, of which encrypted ones are loaded whole', async () => {
  await site.client().putObject({ Bucket, Key: 'steps/1', Body: randomBytes(blockBytes) });
  await using edge = await TestEdge.start(site.admin, 'single', [Bucket]);
  expect((await run('warmup s3://models/steps --edge single')).code).toBe(0);
  const Body = randomBytes(2 * blockBytes);
  await site.client().putObject({ Bucket, Key: 'steps/2', Body, ServerSideEncryption: 'AES256' });
  const { last } = await run('warmup s3://models/steps --edge single');
  expect(last).toMatchObject({ state: 'done', done: edge.status.pinnedBytes });
  expect(edge.status.missingBytes).toBe(0);
  expect(edge.status.pinnedBytes).toBeGreaterThan(3 * blockBytes);
  await site.client().createBucket({ Bucket: 'other' });
  await site.admin.setEdge({ name: 'single', buckets: ['other'] });
  expect(await pinsOf('single')).toEqual([]);
  expect((await run('warmup s3://models/steps --edge single')).err).toContain('--buckets other,models');
});

test.concurrent('the extender prefers the machines that were warmed, and none that joins later', async () => {
  const scores = async () => {
    const location = await locateDataSet(site.admin, { bucket: Bucket, key: 'mixed' });
    return scoreMachines(location, [{ name: 'gpu1' }, { name: 'thief' }]).map(({ Score }) => Score);
  };
  for (const Key of ['mixed/hot/a', 'mixed/cold'])
    await site.client().putObject({ Bucket, Key, Body: randomBytes(KiB) });
  await using first = await TestEdge.start(site.admin, 'scored', [Bucket], asMember('gpu1'));
  await whenListed(first, 1);
  expect((await run('warmup s3://models/mixed --edge scored --machines typo')).err).toContain('no member typo');
  await Promise.all([
    run('warmup s3://models/mixed/hot --edge scored --machines all'),
    run('warmup s3://models/mixed/hot/a --edge scored --machines gpu1'),
  ]);
  await using thief = await addMember(first, 'thief');
  await whenListed(thief, 2);
  await vi.waitUntil(async () => (await pinsOf('scored'))?.every(({ state }) => state === 'loaded'), patiently);
  expect(thief.status.pins).toContainEqual(expect.objectContaining({ prefix: 'mixed/hot/', bytes: KiB }));
  expect(await scores()).toEqual([5, 0]);
  const checked = await run('warmup s3://models/mixed/hot --edge scored --check');
  expect(checked.last?.cachedBytes).toBeGreaterThanOrEqual(3 * KiB);
  const evict = async (path: string) => (await run(`warmup s3://models/${path} --edge scored --evict`)).code === 0;
  expect([await evict('mixed/hot'), await evict('mixed/hot')]).toEqual([true, false]);
  expect(await pinsOf('scored')).toMatchObject([{ location: 's3://models/mixed/hot/a' }]);
  await evict('mixed/hot/a');
  expect(await scores()).toEqual([0, 0]);
});

test.concurrent('a warmup loads the blocks again whose files were deleted', async () => {
  await using edge = await TestEdge.start(site.admin, 'wiped', [Bucket]);
  await edge.run('warmup', 's3://models/llama');
  await rm(join(edge.directory, 'blocks'), { recursive: true });
  await mkdir(join(edge.directory, 'blocks'));
  expect((await run('warmup s3://models/llama --edge wiped')).code).toBe(0);
  edge.link.cut('reset');
  expect((await download(edge.client(), Bucket, 'llama/weights')).equals(model)).toBe(true);
});

test.concurrent('a closed port fails a warmup, unless every member keeps all blocks', async () => {
  const memberAddress = { host: '127.0.0.1', port: 1 };
  await site.client().putObject({ Bucket, Key: 'tiny', Body: 'It has no block for which members would ask.' });
  await using a = await TestEdge.start(site.admin, 'closed', [Bucket], { ...asMember('a'), memberAddress });
  await using b = await addMember(a, 'b');
  await whenListed(b, 2);
  expect((await run('warmup s3://models/tiny --edge closed')).last?.error).toContain('cannot reach a');
  const sample = 'copyset_issue{code="edge.member_skipped",edge="closed",severity="warning"} 1';
  await vi.waitFor(async () => expect(await scrape()).toContain(sample), patiently);
  expect((await run('warmup s3://models/tiny --edge closed --machines all')).code).toBe(0);
});

// Following advice needs `expect.poll`, which fails in a concurrent test once another one has ended.
test('a full member is named, and the advice removes the pin', async () => {
  await using small = await TestEdge.start(site.admin, 'full', [Bucket], { ...asMember('small'), budgetBytes: MiB });
  await whenListed(small, 1);
  const { code, last } = await run('warmup s3://models/llama --edge full');
  expect([code === 0, last?.error]).toEqual([false, expect.stringContaining('full on small')]);
  await followAdvice('edge.warmup_unmet', site.directory);
  await vi.waitUntil(() => small.status.pins.length === 0, patiently);
});

test('the site names a member whose disk fails, although nothing is pinned', async () => {
  await using member = await TestEdge.start(site.admin, 'worn', [Bucket], asMember('a'));
  const blocks = join(member.directory, 'blocks');
  const readUntil = (isFailing: boolean) =>
    vi.waitUntil(
      async () => {
        await download(member.client(), Bucket, 'llama/weights', `bytes=0-${blockBytes - 1}`);
        const { edges } = await site.admin.status({});
        return edges?.find(({ name }) => name === 'worn')?.isDiskFailing === isFailing;
      },
      { ...patiently, interval: 500 },
    );
  await rm(blocks, { recursive: true });
  await writeFile(blocks, '');
  await readUntil(true);
  const { message } = await remedyByHand('edge.cache_failed', site.directory, async () => {
    await rm(blocks);
    await mkdir(blocks);
    await readUntil(false);
  });
  expect(message).toContain('the disk of a,');
});
