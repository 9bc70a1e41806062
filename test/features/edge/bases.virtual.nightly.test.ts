/** Edges find the bases of synthetic weights in their caches. The costs are shares of a file. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, keysIn, TestEdge } from '../../support/test-edge.ts';
import { afterStep, randomWeights } from '../../support/weights.ts';

let site: TestSite;
/** The weights in each bucket. Those of the fleet are large enough to have a manifest. */
const weights = { single: randomWeights(1, 8 * MiB), fleet: randomWeights(2, 16 * MiB) };

beforeAll(async () => {
  site = await TestSite.start('main', { differences: 'always', volumes: 1 });
  for (const bucket of ['single', 'fleet']) await site.admin.createBucket({ bucket, blockBytes: MiB });
});
afterAll(() => site[Symbol.asyncDispose]());

/** Writes a step, and reads it at every edge with an application's key. */
async function costOf(Bucket: keyof typeof weights, step: number, edges: readonly TestEdge[]): Promise<number> {
  const Key = `step-${step}/model.gguf`;
  // The header grows, so that each block has a base of two blocks.
  const Body = Buffer.concat([Buffer.alloc(5 * step), afterStep(weights[Bucket], step)]);
  const sentBytes = () => edges.reduce((sum, { status }) => sum + status.receivedBytes, 0);
  await site.client().putObject({ Bucket, Key, Body });
  // An edge waits only two seconds for its view, which is too short on a busy machine.
  for (const client of edges.map((edge) => edge.client()))
    await expect.poll(() => keysIn(client, Bucket), { timeout: 30_000 }).toContain(Key);
  const before = sentBytes();
  const reads = await Promise.all(edges.map((edge) => download(edge.client(site.server.credentials), Bucket, Key)));
  expect(reads.every((read) => read.equals(Body))).toBe(true);
  expect(sentBytes()).toBeGreaterThan(before);
  return (sentBytes() - before) / Body.byteLength;
}

test('an edge uses a step that it has cached and the site still has, also after a restart', async () => {
  const Bucket = 'single';
  await using edge = await TestEdge.start(site.admin, 'single', [Bucket]);
  expect(await costOf(Bucket, 1, [edge])).toBeCloseTo(1, 2);
  await edge.restart();
  expect(await costOf(Bucket, 2, [edge])).toBeLessThan(0.05);
  for (const step of [1, 2]) await site.client().deleteObject({ Bucket, Key: `step-${step}/model.gguf` });
  expect(await costOf(Bucket, 3, [edge])).toBeCloseTo(1, 2);
  expect(await costOf(Bucket, 4, [edge])).toBeLessThan(0.05);
});

test('four members read the next step for under 6 % in total, although only one has read the last', async () => {
  await using stack = new AsyncDisposableStack();
  const grant = await site.admin.addEdge({ name: 'fleet', buckets: ['fleet'] });
  const members: TestEdge[] = [];
  for (const machine of ['a', 'b', 'c', 'd']) {
    const options = { machine, memberListen: { host: '127.0.0.1', port: 0 } };
    members.push(stack.use(await TestEdge.start({ addEdge: async () => grant }, 'fleet', ['fleet'], options)));
  }
  const listed = () => members.map(({ status }) => status.fleet?.members.length);
  await expect.poll(listed, { timeout: 30_000 }).toEqual([4, 4, 4, 4]);
  await costOf('fleet', 1, members.slice(0, 1));
  expect(await costOf('fleet', 2, members)).toBeLessThan(0.06);
  const savedBytes = members.reduce((sum, { status }) => sum + (status.savedBytes ?? 0), 0);
  expect(savedBytes / weights.fleet.byteLength).toBeCloseTo(0.97, 1);
});

test('the edge of a site with `off` takes no samples, whose number would reveal similar files', async () => {
  await site.stop();
  await site.start({ differences: 'off' });
  await using edge = await TestEdge.start(site.admin, 'plain', ['single']);
  await costOf('single', 5, [edge]);
  expect(((await costOf('single', 6, [edge])) - 1) * weights.single.byteLength).toBeLessThan(2048);
});
