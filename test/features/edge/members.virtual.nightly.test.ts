/** The members of a fleet as whole servers. shared-cache.test.ts has their reactions to faults. */
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { nameBlock } from '../../../src/contracts/storage/block-name.ts';
import { memberKeyOf } from '../../../src/features/edge/fleet/membership.ts';
import { readCall } from '../../../src/features/edge/fleet/messages.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import { connectRpc } from '../../../src/store/rpc/connect.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { download, statusOf, TestEdge } from '../../support/test-edge.ts';

const Bucket = 'models';
const weights = randomBytes(3 * MiB + 5);
const memberListen = { host: '127.0.0.1', port: 0 };
const stack = new AsyncDisposableStack();
let site: TestSite;
let first: TestEdge;
let second: TestEdge;

beforeAll(async () => {
  site = stack.use(await TestSite.start('main'));
  await site.admin.createBucket({ bucket: Bucket, blockBytes: MiB });
  await site.client().putObject({ Bucket, Key: 'weights', Body: weights });
  await site.client().putObject({ Bucket, Key: 'unread', Body: randomBytes(MiB) });
  first = stack.use(await TestEdge.start(site.admin, 'gpu', [Bucket], { memberListen, machine: 'first' }));
  // The first member reads while it is alone, so the second one has no block.
  await download(first.client(), Bucket, 'weights');
  const options = { memberListen, machine: 'second', encryptBlocks: 'on' } as const;
  second = stack.use(await TestEdge.start({ addEdge: async () => first.grant }, 'gpu', [Bucket], options));
  await vi.waitUntil(() => second.status.fleet?.members.length === 2, { timeout: 20_000 });
});
afterAll(() => stack.disposeAsync());

test('a member that restarts during an outage reads from the others, and counts bytes by their source', async () => {
  for (const member of [first, second]) member.link.cut('reset');
  await second.restart({ memberListen, machine: 'second', encryptBlocks: 'on' });
  expect((await download(second.client(), Bucket, 'weights')).equals(weights)).toBe(true);
  await download(second.client(), Bucket, 'weights', 'bytes=0-9');
  expect(second.status.bytesFrom).toEqual({ site: 0, members: weights.byteLength, disk: 10 });
  const metrics = await (await fetch(new URL('/metrics', second.status.metrics))).text();
  expect(metrics).toContain(`copyset_edge_source_bytes{source="members"} ${weights.byteLength}`);
  expect(metrics).toContain('copyset_edge_fleet_members{state="up"} 2');
  expect(await statusOf(second.client().getObject({ Bucket, Key: 'unread' }))).toBe(503);
});

test('a member answers only those who have the token of its edge, and only under its own name', async () => {
  const address = { ...memberListen, port: Number(first.status.fleet?.address.split(':')[1]) };
  const request = readCall.request.encode({ name: nameBlock([]) });
  const codeOf = async (token: string, callee: string) => {
    const connection = connectRpc({ ...memberKeyOf(parseToken(token)), address, caller: 'third', callee });
    return connection
      .call(readCall.name, [request])
      .catch(({ code }) => code)
      .finally(() => connection.close());
  };
  const other = await site.admin.addEdge({ name: 'other', buckets: [Bucket] });
  expect(await codeOf(first.grant.token, 'first')).toBe('block.missing');
  expect(await codeOf(other.token, 'first')).toBe('node.unreachable');
  expect(await codeOf(first.grant.token, 'second')).toBe('node.unreachable');
});

test('a name or an address that the site would refuse stops the start', async () => {
  await expect(second.restart({ memberListen, machine: 'two words' })).rejects.toThrow('--machine');
  await expect(second.restart({ memberAddress: { host: 'gpu2', port: 1 } })).rejects.toThrow('--member-address');
});
