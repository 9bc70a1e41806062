/** Which events count as a restart of a cluster of three members; see `RangeResult`. */
import { expect, test } from 'vitest';
import { dropEtcdCaches, flipBitInEtcd } from '../../../../test/support/etcd-damage.ts';
import { TcpProxy } from '../../../../test/support/tcp-proxy.ts';
import { type EtcdMember, startEtcdCluster, whyNoEtcdCluster } from '../../../../tools/engines/etcd-cluster.ts';
import { present } from '../../../base/assert.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { untilAnswered } from '../retried-reads.ts';
import { openEtcdKv } from './etcd-kv.ts';
import type { ManagedCluster } from './survey.ts';

const missing = whyNoEtcdCluster();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;
const clusterTest = test.skipIf(missing !== undefined);

/** Opens a client that is connected to all members. `skipMs` advances its monotonic clock. */
async function connect(stack: AsyncDisposableStack, endpoints: readonly string[], managed?: ManagedCluster) {
  const time = { skipMs: 0 };
  const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + time.skipMs };
  const options = { endpoints, managed, prefix: utf8('store/'), clock };
  const kv = stack.adopt(await openEtcdKv(options), (opened) => opened.close());
  await expect.poll(async () => (await kv.members()).members.map(({ state }) => state)).toEqual(['up', 'up', 'up']);
  const countRestarts = async () =>
    (await untilAnswered(() => kv.range({ from: utf8('a'), limit: 1 }), systemClock)).restarts ?? 0;
  return { kv, time, countRestarts, before: await countRestarts() };
}

async function isLeader({ endpoint }: EtcdMember): Promise<boolean> {
  return /^etcd_server_is_leader 1$/m.test(await (await fetch(`http://${endpoint}/metrics`)).text());
}

clusterTest(`an election counts only if a member may have restarted${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { members } = stack.use(await startEtcdCluster());
  const leaderAmong = async (some: readonly EtcdMember[]) =>
    some[(await Promise.all(some.map(isLeader))).indexOf(true)];
  const first = present(await leaderAmong(members), 'a leader');
  const followers = members.filter((member) => member !== first);
  const endpoints = [...followers, first].map(({ endpoint }) => endpoint);
  const { countRestarts, before } = await connect(stack, endpoints);
  first.signal('SIGSTOP');
  await expect.poll(() => leaderAmong(followers)).toBeDefined();
  first.signal('SIGCONT');
  expect(await countRestarts()).toBe(before);

  await present(await leaderAmong(followers), 'the next leader').kill();
  expect(await countRestarts()).toBeGreaterThan(before);
});

clusterTest(`the loss of all connections counts only soon after an election${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const { members } = stack.use(await startEtcdCluster());
  const proxies = await Promise.all(
    members.map(({ host, endpoint }) => TcpProxy.start(Number(endpoint.split(':')[1]), host)),
  );
  for (const proxy of proxies) stack.defer(() => proxy.close());
  const endpoints = proxies.map(({ address }) => `${address.host}:${address.port}`);
  const { time, countRestarts, before } = await connect(stack, endpoints);
  for (const proxy of proxies) proxy.cut();
  expect(await countRestarts()).toBeGreaterThan(before);

  time.skipMs = 60_000;
  const later = await countRestarts();
  for (const proxy of proxies) proxy.cut();
  expect(await countRestarts()).toBe(later);
});

clusterTest(`a move away from a member that counts ahead counts once${skipped}`, async () => {
  await using stack = new AsyncDisposableStack();
  const [damaged, healthy] = stack.use(await startEtcdCluster()).members;
  const { incarnation } = await (await connect(stack, [healthy.endpoint])).kv.status();
  // The client may use only one member at a time, so that it cannot move by itself.
  let voters = [damaged.endpoint];
  const { time, countRestarts } = await connect(stack, voters, { cluster: incarnation, voters: () => voters });
  const post = (method: string, body: object) =>
    fetch(`http://${damaged.endpoint}/v3/kv/${method}`, { method: 'POST', body: JSON.stringify(body) });
  const key = btoa('foreign');
  await post('put', { key, value: btoa('0 is the first digit') });
  await flipBitInEtcd(damaged.folder, '0 is the first digit');
  await dropEtcdCaches(damaged.folder, damaged.endpoint);
  // These writes succeed only on the damaged member.
  const compare = [{ key, target: 'VALUE', result: 'EQUAL', value: btoa('1 is the first digit') }];
  const success = [{ requestPut: { key: btoa('another') } }];
  for (let count = 0; count < 20; count++) await post('txn', { compare, success });
  time.skipMs = 60_000;
  const before = await countRestarts();
  voters = [healthy.endpoint];
  expect([await countRestarts(), await countRestarts()]).toEqual([before + 1, before + 1]);
});
