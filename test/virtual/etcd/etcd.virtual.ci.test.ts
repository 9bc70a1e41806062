/** The real driver on the model: the conformance suite, and the failures of a cluster. */
import { cpSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { Endpoint, generated } from '../../../src/store/kv/etcd/endpoint.ts';
import { openEtcdKv } from '../../../src/store/kv/etcd/etcd-kv.ts';
import { KV } from '../../../src/store/kv/etcd/generated/rpc_pb.js';
import { kvConformance } from '../../../src/store/kv/kv.conformance.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { etcdMembers } from '../../store/cluster/machines/databases.ts';
import type { AnyMachine } from '../../store/cluster/machines/machine.ts';
import { diskAt } from '../files/disk.ts';
import { dropPackets } from '../network/links.ts';
import { tester } from '../scheduler.ts';
import { type StoryMachine, VirtualNetwork } from '../stories/network.ts';

describe('three members', () => {
  const network = new VirtualNetwork();
  const prefixes = new Map<Kv, Uint8Array>();
  let endpoints: string[];
  beforeAll(async () => {
    const database = await etcdMembers.start(network);
    await database.leader();
    endpoints = database.machines.map(({ address }) => `${address}:2379`);
  });
  afterAll(() => network[Symbol.asyncDispose]());

  async function open(prefix: Uint8Array = utf8(`store ${prefixes.size}/`)): Promise<Kv> {
    const kv = await openEtcdKv({ endpoints, prefix });
    prefixes.set(kv, prefix);
    return kv;
  }

  kvConformance('the model', () => open(), { dense: false, runs: 10, reopen: (closed) => open(prefixes.get(closed)) });
});

/** Calls one member, and uses one key. */
function clientOf({ address }: AnyMachine) {
  const endpoint = new Endpoint(`${address}:2379`, { clock: systemClock, callTimeoutMs: 3_000 });
  onTestFinished(() => endpoint.close());
  const key = utf8('key');
  return {
    write: (value: number) =>
      endpoint.call(generated(KV.method.txn), {
        success: [{ request: { case: 'requestPut', value: { key, value: Uint8Array.of(value) } } }],
      }),
    read: async ({ serializable = false } = {}) =>
      (await endpoint.call(generated(KV.method.range), { key, serializable })).kvs[0]?.value[0],
  };
}

async function startCluster(network: VirtualNetwork) {
  const database = await etcdMembers.start(network);
  const leader = await database.leader();
  const followers = database.machines.filter((machine) => machine !== leader) as [StoryMachine, StoryMachine];
  const [atLeader, atFollower] = [clientOf(leader), clientOf(followers[0])];
  await atLeader.write(1);
  return { database, leader, followers, atLeader, atFollower };
}

test('a leader that is cut off is replaced, and serves only serializable reads until it has caught up', async () => {
  await using network = new VirtualNetwork();
  const { leader, followers, atLeader, atFollower } = await startCluster(network);
  await network.cut([leader], followers);
  await vi.waitFor(() => atFollower.write(2));
  await expect(atLeader.write(3)).rejects.toMatchObject({ code: 'timeout' });
  await expect(atLeader.read()).rejects.toMatchObject({ code: 'timeout' });
  expect(await atLeader.read({ serializable: true })).toBe(1);
  await network.heal();
  expect(await atLeader.read()).toBe(2);
});

test('a write takes effect although its answer is lost, or after its caller has given up', async () => {
  await using network = new VirtualNetwork();
  const { leader, atLeader, atFollower } = await startCluster(network);
  dropPackets([leader.virtual], [tester.machine]);
  await expect(atLeader.write(2)).rejects.toMatchObject({ code: 'timeout' });
  dropPackets([tester.machine], [leader.virtual]);
  await expect(atLeader.write(3)).rejects.toMatchObject({ code: 'timeout' });
  expect(await atFollower.read()).toBe(2);
  await network.heal();
  await expect.poll(() => atFollower.read()).toBe(3);
});

test('the data survives a loss of power, returns with an old copy of the files, and goes with them', async () => {
  await using network = new VirtualNetwork();
  const { database, leader, atLeader } = await startCluster(network);
  const readAfter = async (change: (files: string) => unknown) => {
    for (const machine of database.machines) await machine.killPrograms();
    for (const { files } of database.machines) change(files);
    for (const machine of database.machines) database.restart(machine);
    return await vi.waitFor(() => atLeader.read());
  };
  const putBack = (files: string) => cpSync(`${files}/copy`, `${files}/etcd`, { recursive: true });
  expect(await readAfter((files) => diskAt(files).losePower())).toBe(1);
  await atLeader.write(2);
  for (const { files } of database.machines) cpSync(`${files}/etcd`, `${files}/copy`, { recursive: true });
  await atLeader.write(3);
  expect(await readAfter((files) => files === leader.files && putBack(files))).toBe(3);
  expect(await readAfter(putBack)).toBe(2);
  expect(await readAfter((files) => rmSync(files, { recursive: true }))).toBeUndefined();
});
