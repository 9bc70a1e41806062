import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { newId, type ProcessId } from '../../base/ids.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { defaultLeaseMs as leaseMs } from '../catalog/lease.ts';
import { barrierKey, nodeKeys, settingsKey } from '../catalog/records/lease.ts';
import { type Entry, type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { RunningWrites } from '../object/running-writes.ts';
import { joinCluster } from './join.ts';

const key = utf8('x');

/** A site whose database always reads at once, but can delay the commits of each node. */
function newSite() {
  const time = new SimTime();
  const [clock, random] = [time.clock(), seededRandom(1)];
  const kv = new MemoryKv({ random });
  const server = { restarts: 0 };
  const range: Kv['range'] = async (query, call) => ({ ...(await kv.range(query, call)), ...server });
  const join = async (name: string) => {
    const state = { stalledToMs: 0, timeouts: 0, lapses: 0 };
    const delaying = withCommit(kv, async (commit) => {
      const timesOut = state.timeouts-- > 0;
      await clock.sleep(timesOut ? 2_000 : Math.max(5, state.stalledToMs - time.nowMs));
      if (timesOut) throw new CopysetError('kv.unknown_outcome', 'no answer');
      return kv.commit(commit);
    });
    const database = { ...delaying, range };
    const identity = { name, process: newId<ProcessId>(random), endpoint: name, report: {} };
    const onLapse = () => void state.lapses++;
    const joining = joinCluster({ ...identity, database, clock, random, log: silentLog, leaseMs, onLapse });
    return Object.assign(state, await run(joining));
  };
  const run = <T>(work: Promise<T>) => time.run(work, 60_000, 'the test');
  return { time, kv, server, join, run, pass: (ms: number) => run(clock.sleep(ms)) };
}

test('one heartbeat that times out causes no lapse', async () => {
  const { join, pass } = newSite();
  const node = await join('a');
  node.timeouts = 1;
  await pass(10_000);
  expect(node.lapses).toBe(0);
});

test('calls wait during a short lapse, and fail at once in a long one', async () => {
  const { time, join, run, pass } = newSite();
  const node = await join('a');
  node.stalledToMs = 6_000;
  await pass(5_000);
  const calls = [node.kv.get(key), node.kv.range({ from: key, limit: 1 }), node.kv.commit({ delete: [key] })];
  await run(Promise.all([node.kv.status(), node.kv.changes(0, 1)]));
  expect(await run(Promise.all(calls))).toMatchObject([undefined, { entries: [] }, { committed: true }]);
  expect(time.nowMs).toBeLessThan(6_100);

  node.stalledToMs = 60_000;
  await pass(5_000);
  await expect(run(node.kv.get(key))).rejects.toMatchObject({ code: 'not_serving' });
  const beforeMs = time.nowMs;
  await expect(run(node.kv.get(key))).rejects.toMatchObject({ code: 'not_serving' });
  expect([time.nowMs, node.lapses]).toEqual([beforeMs, 2]);
});

test('a node is expelled only if the others could commit while it was silent', async () => {
  const { time, join, pass } = newSite();
  const [first, second] = [await join('a'), await join('b')];
  first.stalledToMs = 10_000;
  second.stalledToMs = 11_000;
  await pass(15_000);
  expect(first.membership.otherNodes).toHaveLength(1);
  second.stalledToMs = time.nowMs + 60_000;
  await pass(5_000);
  expect(first.membership.otherNodes).toHaveLength(0);
});

test('the wait for a barrier ends if the database has lost it', async () => {
  const { kv, join, run } = newSite();
  const { membership } = await join('a');
  const barrier = await run(membership.raiseBarrier());
  await kv.commit({ delete: [barrierKey] });
  await expect(run(barrier.passed())).rejects.toMatchObject({ code: 'conflict' });
});

test('a node passes a barrier again if the database has lost its record of that', async () => {
  const { kv, join, run } = newSite();
  const { membership } = await join('a');
  const lease = (await kv.get(nodeKeys('a').lease)) as Entry;
  const barrier = await run(membership.raiseBarrier());
  await run(barrier.passed());
  await kv.commit({ put: [lease] });
  await expect(run(barrier.passed())).resolves.toBeUndefined();
});

test('a node does not report a barrier as passed that a restart of the database has lost', async () => {
  const { time, kv, server, join, run, pass } = newSite();
  const { membership } = await join('a');
  const writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  membership.writes = writes;
  const endFirstWrite = writes.begin();
  const { revision } = await kv.status();
  await pass(10_000);
  const lost = await run(membership.raiseBarrier());
  await run(membership.refresh());
  const endSecondWrite = writes.begin();
  kv.file.rollbackTo(revision);
  server.restarts += 1;
  endFirstWrite();
  while ((await kv.status()).revision < lost.revision - 1) await kv.commit({ put: [{ key, value: key }] });
  const barrier = await run(membership.raiseBarrier());
  expect(barrier.revision).toBe(lost.revision);
  await pass(10_000);
  expect(barrier.waitingFor()).toBe('running writes on a');
  endSecondWrite();
  await run(barrier.passed());
});

test('a report that is on its way while the database loses the barrier does not count for the next one', async () => {
  const { time, kv, server, join, run, pass } = newSite();
  const node = await join('a');
  const { membership } = node;
  membership.writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  const { revision } = await kv.status();
  await pass(10_000);
  const lost = await run(membership.raiseBarrier());
  node.stalledToMs = time.nowMs + 1_000;
  await run(membership.refresh());
  await pass(10);
  node.stalledToMs = 0;
  const endWrite = membership.writes.begin();
  kv.file.rollbackTo(revision);
  server.restarts += 1;
  const barrier = await run(membership.raiseBarrier());
  expect(barrier.revision).toBeLessThan(lost.revision);
  await pass(10_000);
  expect(barrier.waitingFor()).toBe('running writes on a');
  endWrite();
  await run(barrier.passed());
});

test('a node does not report a barrier as passed if the database has gone back to an earlier one', async () => {
  const { time, kv, join, run, pass } = newSite();
  const { membership } = await join('a');
  membership.writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  const earlier = await run(membership.raiseBarrier());
  await run(earlier.passed());
  const { revision } = await kv.status();
  const endWrite = membership.writes.begin();
  await run(membership.raiseBarrier());
  await pass(1_000);
  kv.file.rollbackTo(revision);
  endWrite();
  await pass(1_000);
  expect(membership.nodes[0]?.lease.passed).toBe(earlier.revision);
});

test('a new barrier during the report does not make an earlier one wait for later writes', async () => {
  const { time, join, run, pass } = newSite();
  const [collecting, writing] = [await join('a'), await join('b')];
  const writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  writing.membership.writes = writes;
  const endFirstWrite = writes.begin();
  const barrier = await run(collecting.membership.raiseBarrier());
  await pass(1_000);
  writes.begin();
  writing.stalledToMs = time.nowMs + 100;
  endFirstWrite();
  await run(collecting.membership.raiseBarrier());
  await run(barrier.passed());
  expect(barrier.waitingFor()).toBeUndefined();
});

test('a node does not report a barrier that it has seen disappear, even if a later one has a higher revision', async () => {
  const { time, kv, join, run, pass } = newSite();
  const { membership } = await join('a');
  const writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  membership.writes = writes;
  const endFirstWrite = writes.begin();
  const { revision } = await kv.status();
  await pass(10_000);
  const lost = await run(membership.raiseBarrier());
  await run(membership.refresh());
  const endSecondWrite = writes.begin();
  kv.file.rollbackTo(revision);
  const barrier = await run(membership.raiseBarrier());
  await pass(20_000);
  const later = await run(membership.raiseBarrier());
  expect([barrier.revision < lost.revision, later.revision > lost.revision]).toEqual([true, true]);
  endFirstWrite();
  await pass(10_000);
  expect(barrier.waitingFor()).toBe('running writes on a');
  endSecondWrite();
  await run(barrier.passed());
});

test('a report with a revision from a member of the database that counts ahead passes no barrier', async () => {
  const { time, kv, join, run, pass } = newSite();
  const { membership } = await join('a');
  membership.writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  const endWrite = membership.writes.begin();
  const ahead = (await kv.status()).revision + 10;
  await run(membership.lease.rewrite({ passed: ahead }));
  const barrier = await run(membership.raiseBarrier());
  await pass(20_000);
  // The report is now older than its record, but still ahead of the barriers.
  await run(membership.lease.rewrite({}));
  await pass(1_000);
  expect(barrier.waitingFor()).toBe('running writes on a');

  // This report is ahead of its record, and a later barrier overtakes it.
  await run(membership.lease.rewrite({ passed: (await kv.status()).revision + 10 }));
  await pass(20_000);
  await run(membership.raiseBarrier());
  await pass(1_000);
  expect(barrier.waitingFor()).toBe('running writes on a');
  endWrite();
  await run(barrier.passed());
});

test('a restart of the database that keeps the barrier does not make it wait for later writes', async () => {
  const { time, server, join, run, pass } = newSite();
  const { membership } = await join('a');
  const writes = new RunningWrites({ clock: time.clock(), unknownMs: 0 });
  membership.writes = writes;
  const endFirstWrite = writes.begin();
  const barrier = await run(membership.raiseBarrier());
  await pass(1_000);
  writes.begin();
  server.restarts += 1;
  endFirstWrite();
  await run(barrier.passed());
  expect(barrier.waitingFor()).toBeUndefined();
});

test('a node doubts what it has cached if the database has lost a change of the settings', async () => {
  const { kv, join, run } = newSite();
  const { membership } = await join('a');
  const doubts: boolean[] = [];
  membership.onSettings(({ isDoubted }) => void doubts.push(isDoubted));
  await kv.commit({ put: [{ key: settingsKey, value: key }] });
  await run(membership.refresh());
  await kv.commit({ delete: [settingsKey] });
  await run(membership.refresh());
  expect(doubts).toEqual([false, true]);
});
