/** Neither a tenant at an edge nor the edge itself can cause memory or work that nothing limits. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { GetObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { afterAll, expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { storedChunkBytes } from '../../../src/base/encryption/chunks.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { threadTime } from '../../../src/base/teams/thread-time.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import { upstreamName } from '../../../src/features/edge/upstream.ts';
import { readBlocks } from '../../../src/features/sites/protocol/messages.ts';
import { decodeNode } from '../../../src/store/object/content/manifest.ts';
import { contentOf, downloaderOver } from '../../support/block-answers.ts';
import { putHugeObject } from '../../support/huge-object.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, TestEdge } from '../../support/test-edge.ts';
import { createKey } from '../sites/raw-site.ts';
import { askForPlan, connectAsEdge } from './ask-for-plan.ts';

const stack = new AsyncDisposableStack();
afterAll(() => stack.disposeAsync());
const anyPort = { host: '127.0.0.1', port: 0 };
const site = stack.use(await TestSite.start('main'));
const [Bucket, Key, seed] = ['bucket', 'huge'.repeat(250), randomBytes(5 * MiB)];
await site.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
const { endpoint, credentials } = site.server;
const writer = stack.adopt(openS3Client({ endpoint, credentials, clock, random: systemRandom }), (each) =>
  each.close(),
);
const bytes = await putHugeObject(writer, { bucket: Bucket, key: Key }, { seed, rounds: [32, 32, 6] });
const key = await createKey(site, 'reader', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
const member = stack.use(await TestEdge.start(site.admin, 'gpu', [Bucket], { memberListen: anyPort, machine: 'a' }));

const { peers } = stack.use(connectAsEdge(member.grant.token));
const downloader = downloaderOver(peers, { site: upstreamName });
const { bucket, version } = (await askForPlan(member.grant.token, member.client(key), { Bucket, Key })).plan;
const place = (at: number) => ({ classId: 0, of: { bucket, key: Key, stamp: version.stamp, site: version.site, at } });
const root = present(version.manifest, 'the manifest');
const readNode = async ({ name }: typeof root, at: number) =>
  decodeNode(await contentOf(downloader, { name, ...place(at) })).entries;
const leaves = await readNode(root, 0);
const [firstBlock = root] = await readNode(leaves[0] ?? root, 0);

function heapBytes(): number {
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  return process.memoryUsage().heapUsed;
}

test.each([
  ['a read plan', key],
  ["the edge's key", member.grant],
])('unread downloads of 30,000 blocks with %s hold little memory', async (_, signer) => {
  const url = await getSignedUrl(member.client(signer), new GetObjectCommand({ Bucket, Key }));
  using open = new DisposableStack();
  const begin = async () => {
    const [response] = (await once(get(url), 'response')) as [IncomingMessage];
    open.defer(() => response.destroy());
    expect(response.statusCode).toBe(200);
  };
  await begin();
  const before = heapBytes();
  await Promise.all(Array.from({ length: 16 }, begin));
  expect((heapBytes() - before) / 16).toBeLessThan(512 * KiB);
});

test('a range is right across pages of blocks and nodes of the manifest', async () => {
  await using edge = await TestEdge.start(site.admin, 'cold', [Bucket]);
  const from = 4_000 * MiB;
  const body = await download(edge.client(key), Bucket, Key, `bytes=${from + 3}-${from + 135 * MiB}`);
  expect(body.equals(Buffer.alloc(135 * MiB + 1, seed).subarray(3))).toBe(true);
  const { code, lines, err } = await edge.run('warmup', `s3://${Bucket}`);
  expect(code, err + JSON.stringify(lines)).toBe(0);
  expect(edge.status.pins).toMatchObject([{ bytes: seed.byteLength, missingBytes: 0 }]);
});

test('an edge that can store no block sends them from memory', async () => {
  await using edge = await TestEdge.start(site.admin, 'full', [Bucket], {
    budgetBytes: MiB / 2,
  });
  const body = await download(edge.client(), Bucket, Key, `bytes=3-${20 * MiB}`);
  expect(body.equals(Buffer.alloc(20 * MiB + 1, seed).subarray(3))).toBe(true);
});

test.each([
  { name: 'unstored', budgetBytes: MiB / 2, encryption: undefined, heldBytes: 3 * 256 * KiB },
  { name: 'encrypted', budgetBytes: 64 * MiB, encryption: 'AES256', heldBytes: 2 * (256 * KiB + storedChunkBytes) },
] as const)('a client that stalls in an $name range pays for it', async ({ name, budgetBytes, ...wanted }) => {
  const object = { Bucket: name, Key: 'key' };
  await site.admin.createBucket({ bucket: name });
  await using edge = await TestEdge.start(site.admin, name, [name], { budgetBytes });
  const client = edge.client(key);
  await client.putObject({ ...object, Body: seed.subarray(0, 2 * MiB), ServerSideEncryption: wanted.encryption });
  const { host, hostname, port, pathname, search } = new URL(await getSignedUrl(client, new GetObjectCommand(object)));
  using open = new DisposableStack();
  const socket = open.adopt(connect(Number(port), hostname), (each) => each.destroy());
  // The first responses fill the kernel's buffers.
  socket.write(`GET ${pathname}${search} HTTP/1.1\r\nhost: ${host}\r\nrange: bytes=0-262143\r\n\r\n`.repeat(64));
  const usedBytes = async () => {
    const metrics = await (await fetch(new URL('/metrics', edge.status.metrics))).text();
    return Number(/^copyset_memory_used_bytes (.*)/m.exec(metrics)?.[1]);
  };
  await expect.poll(usedBytes, { timeout: 10_000 }).toBe(wanted.heldBytes);
  socket.destroy();
  await expect.poll(usedBytes).toBe(0);
});

test('the site does not search a whole manifest for a node', async () => {
  const last = present(leaves.at(-1), 'a leaf');
  await expect(readNode(last, 0)).rejects.toMatchObject({ code: 'block.unavailable' });
  expect(await readNode(last, bytes - 1)).not.toHaveLength(0);
});

test('the site decodes no large request of an edge, and an edge with long keys sends none', async () => {
  for (const method of ['sync', 'forward']) {
    const answer = Array.fromAsync(peers.call(upstreamName, method, new Uint8Array(65 * KiB)));
    await expect(answer).rejects.toMatchObject({ code: 'request.too_large' });
  }
  const blocks = peers.callForBlocks(upstreamName, 'blocks', new Uint8Array(65 * KiB), { maxResponseBytes: KiB });
  await expect(blocks).rejects.toMatchObject({ code: 'request.too_large' });
  await Promise.all(Array.from({ length: 256 }, () => downloader.downloadEnd({ ...firstBlock, ...place(0) }, 1)));
});

test('the time for differences is charged to the edge that asks for them', async () => {
  await using greedy = connectAsEdge((await site.admin.addEdge({ name: 'greedy', buckets: [Bucket] })).token);
  const block = { ...firstBlock, ...place(0), from: 0 };
  const request = readBlocks.request.encode({ blocks: [{ ...block, base: [{ ...block, to: block.bytes }] }] });
  // The servers in this process take the same reports, so one try may find nothing.
  const chargedTeams = async () => {
    const answer = await greedy.peers.callForBlocks(upstreamName, 'blocks', request, { maxResponseBytes: 2 * MiB });
    expect(answer.byteLength).toBeLessThan(KiB);
    const teams: string[] = [];
    threadTime.report((team) => teams.push(team));
    return teams;
  };
  await expect.poll(chargedTeams).toContain('edge:greedy');
});
