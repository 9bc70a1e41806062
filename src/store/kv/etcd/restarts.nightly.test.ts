/** Which events count as a restart of a cluster of three members; see `RangeResult`. */
import { expect, test } from 'vitest';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { type EtcdMember, startEtcdCluster, whyNoEtcdCluster } from '../../../../tools/engines/etcd-cluster.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { untilAnswered } from '../retried-reads.ts';
import { openEtcdKv } from './etcd-kv.ts';

const missing = whyNoEtcdCluster();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const clusterTest = test.skipIf(missing !== undefined);

/** Opens a client that is connected to all members. */
async function connect(stack: AsyncDisposableStack, endpoints: readonly string[]) {
  const kv = stack.adopt(await openEtcdKv({ endpoints, prefix: utf8('store/') }), (opened) => opened.close());
  await expect.poll(async () => (await kv.members()).members.map(({ state }) => state)).toEqual(['up', 'up', 'up']);
  const countRestarts = async () =>
    (await untilAnswered(() => kv.range({ from: utf8('a'), limit: 1 }), systemClock)).restarts ?? 0;
  expect(await countRestarts()).toBe(0);
  return countRestarts;
}

async function isLeader({ endpoint }: EtcdMember): Promise<boolean> {
  return /^etcd_server_is_leader 1$/m.test(await (await fetch(`http://${endpoint}/metrics`)).text());
}

clusterTest(`the loss of the leader does not count${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { members } = stack.use(await startEtcdCluster());
  const countRestarts = await connect(
    stack,
    members.map(({ endpoint }) => endpoint),
  );
  const leader = members[(await Promise.all(members.map(isLeader))).indexOf(true)] as EtcdMember;
  await leader.kill();
  expect(await countRestarts()).toBe(0);
});

clusterTest(`the loss of all connections does not count${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { members } = stack.use(await startEtcdCluster());
  const proxies = await Promise.all(
    members.map(({ host, endpoint }) => TcpProxy.start(Number(endpoint.split(':')[1]), host)),
  );
  for (const proxy of proxies) stack.defer(() => proxy.close());
  const countRestarts = await connect(
    stack,
    proxies.map(({ address }) => `${address.host}:${address.port}`),
  );
  for (const proxy of proxies) proxy.cut();
  expect(await countRestarts()).toBe(0);
});

clusterTest(`a restart of most members counts, even if the client's member keeps running${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { members } = stack.use(await startEtcdCluster());
  const leaders = await Promise.all(members.map(isLeader));
  const own = members[leaders.indexOf(false)] as EtcdMember;
  const others = members.filter((member) => member !== own);
  const countRestarts = await connect(
    stack,
    [own, ...others].map(({ endpoint }) => endpoint),
  );
  await Promise.all(others.map((member) => member.kill()));
  await Promise.all(others.map((member) => member.start()));
  expect(await countRestarts()).toBeGreaterThan(0);
});
