/** The site's side of a fleet, through the protocol of sites. */
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { GiB, KiB } from '../../../src/base/units.ts';
import { describeFleets } from '../../../src/clients/terminal/describe-fleet.ts';
import { readMembers } from '../../../src/features/edge/site/member-records.ts';
import { linkKeyOf } from '../../../src/features/edge/site/token.ts';
import { Upstream, upstreamName } from '../../../src/features/edge/upstream.ts';
import { listenForPeers } from '../../../src/features/sites/group/wire/listen.ts';
import { versionCodec } from '../../../src/store/catalog/records/version.ts';
import { addFleet } from '../../support/fleet-caller.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { withCatalog } from '../../support/stopped-catalog.ts';
import { download, TestEdge } from '../../support/test-edge.ts';

const names = Array.from({ length: 48 }, (_, at) => `gpu${at}`);
const scrape = async (site: TestSite) => (await fetch(`${(await site.admin.status({})).metrics}/metrics`)).text();

test('members that start together are listed, see their own writes, and are deleted with their edge', async () => {
  await using site = await TestSite.start('main', { metricsListen: '127.0.0.1:0' });
  await using fleet = await addFleet(site);
  const client = site.client();
  const start = async (name: string) => {
    const { position: after, buckets } = await fleet.sync(name);
    expect((await fleet.sync(name, {}, { after, scanBucket: buckets[0]?.record.id })).page).toBeDefined();
    await client.putObject({ Bucket: 'models', Key: name, Body: name });
    const { changes } = await fleet.sync(name, {}, { after });
    expect(changes.map(({ value }) => value && versionCodec.decode(value).key)).toContain(name);
  };
  await Promise.all(names.map(start));
  const { list } = await fleet.sync('gpu0');
  expect(list?.members.map(({ name }) => name)).toEqual(names.toSorted());
  expect((await fleet.sync('gpu0', { listDigest: list?.digest })).list).toBeUndefined();

  const { edges = [] } = await site.admin.status({});
  expect(edges).toMatchObject([{ usedBytes: 192 * GiB, bytesFrom: { site: 48 * GiB, members: 144 * GiB } }]);
  expect(describeFleets(edges)).toMatch(/48 of 48 members connected.*\ngpu7 +10.0.0.1:7904 +connected +4/s);
  await expect.poll(() => scrape(site)).toContain('copyset_edge_members{edge="gpu",state="connected"} 48');

  await site.admin.removeEdge({ name: 'gpu' });
  await site.stop();
  await withCatalog(site.directory, async (kv) => expect(await readMembers(kv, fleet.id, {})).toEqual([]));
});

test('the site counts blocks and forwarded bodies', async () => {
  await using site = await TestSite.start('main', { metricsListen: '127.0.0.1:0' });
  for (const Bucket of ['models', 'other']) {
    await site.client().createBucket({ Bucket });
    await site.client().putObject({ Bucket, Key: 'key', Body: Buffer.alloc(500 * KiB, Bucket) });
  }
  await using edge = await TestEdge.start(site.admin, 'gpu', ['models']);
  await download(edge.client(), 'models', 'key');
  await download(edge.client(site.server.credentials), 'other', 'key');
  const sentBytes = Number(/^copyset_edge_sent_bytes_total\{edge="gpu"\} (\d+)/m.exec(await scrape(site))?.[1]);
  expect(sentBytes).toBeGreaterThan(1_000 * KiB);
  expect(sentBytes).toBeLessThan(1_100 * KiB);
});

test('members spread over the nodes, and return to a node that was down', async () => {
  await using stack = new AsyncDisposableStack();
  let skippedMs = 0;
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs };
  const secret = { id: '00000000000000e1', name: 'gpu', secret: 'secret' };
  const caller = { key: linkKeyOf(secret).key, peer: { name: secret.id, number: 0 } };
  const down = new Set<number>();
  const startNode = async (node: number) => {
    const answer = async function* () {
      yield Uint8Array.of(node);
    };
    const listener = await listenForPeers({
      clock,
      log,
      listen: { host: '127.0.0.1', port: 0 },
      methods: [{ name: 'edge-node', answer }],
      findCaller: () => (down.has(node) ? undefined : caller),
      refreshCallers: async () => undefined,
      limitOf: () => undefined,
    });
    stack.defer(() => listener.close());
    return `127.0.0.1:${listener.address.port}`;
  };
  const token = { ...secret, addresses: await Promise.all([0, 1].map(startNode)) };
  const members = names.map((name) =>
    stack.adopt(new Upstream({ token, clock, log, member: { name } }), (each) => each.close()),
  );
  const nodeOf = async ({ peers }: Upstream) =>
    (await Array.fromAsync(peers.call(upstreamName, 'node', new Uint8Array())))[0]?.[0];
  const usedNodes = async () => new Set(await Promise.all(members.map(nodeOf)));
  down.add(1);
  expect(await usedNodes()).toEqual(new Set([0]));
  down.clear();
  expect(await usedNodes()).toEqual(new Set([0]));
  skippedMs = 5 * 60_000;
  // All 48 members choose the same node once in 10^14 runs.
  expect(await usedNodes()).toEqual(new Set([0, 1]));
});
