import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import { defaultLeaseMs as leaseMs } from '../catalog/lease.ts';
import { allLeaseRecords, barrierKey, nodeKeys, settingsKey } from '../catalog/records/lease.ts';
import { type Entry, type Kv, type RangeResult, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { RunningWrites } from '../object/running-writes.ts';
import { joinCluster } from './join.ts';

const key = utf8('x');

/** A site whose database always reads at once, but can delay the commits of each node, or miscount its revisions. */
function newSite() {
  const time = new SimTime();
  const [clock, random] = [time.clock(), seededRandom(1)];
  const kv = new MemoryKv({ random });
  const join = async (name: string) => {
    const state = { stalledToMs: 0, timeouts: 0, lapses: 0, revisionsAhead: 0 };
    const stalePages: RangeResult[] = [];
    const range: Kv['range'] = async (query, call) => {
      const page = stalePages.shift() ?? (await kv.range(query, call));
      const entries = page.entries.map((entry) => ({ ...entry, revision: entry.revision + state.revisionsAhead }));
      return { ...page, entries };
    };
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
    const node = await run(joining);
    const writes = new RunningWrites({ clock, unknownMs: 0 });
    node.membership.writes = writes;
    return Object.assign(state, node, { stalePages, writes, raise: () => run(node.membership.raiseBarrier()) });
  };
  const run = <T>(work: Promise<T>) => time.run(work, 60_000, 'the test');
  return { time, kv, join, run, pass: (ms: number) => run(clock.sleep(ms)) };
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

test('the report of a lost barrier does not count for the next one, which has a lower revision', async () => {
  const { kv, join, run, pass } = newSite();
  const [a, b] = [await join('a'), await join('b')];
  const endFirstWrite = b.writes.begin();
  const { revision } = await kv.status();
  await pass(10_000);
  const lost = await a.raise();
  await pass(1_000);
  const endSecondWrite = b.writes.begin();
  kv.file.rollbackTo(revision);
  const barrier = await a.raise();
  await pass(20_000);
  const later = await a.raise();
  expect([barrier.revision < lost.revision, later.revision > lost.revision]).toEqual([true, true]);
  endFirstWrite();
  await pass(10_000);
  expect([barrier.waitingFor(), lost.waitingFor()]).toEqual(['running writes on b', 'running writes on b']);
  endSecondWrite();
  await run(barrier.passed());
});

test.each(['a', 'b'] as const)('no barrier passes early if %s has read revisions that are ahead', async (name) => {
  const { join, run, pass } = newSite();
  const nodes = { a: await join('a'), b: await join('b') };
  const { a, b } = nodes;
  nodes[name].revisionsAhead = 16;
  const endFirstWrite = b.writes.begin();
  await a.raise();
  await pass(1_000);
  nodes[name].revisionsAhead = 0;
  const endSecondWrite = b.writes.begin();
  const barrier = await a.raise();
  await pass(20_000);
  endFirstWrite();
  await a.raise();
  await pass(2_000);
  expect(barrier.waitingFor()).toBe('running writes on b');
  endSecondWrite();
  await run(barrier.passed());
});

test('a stale read does not bring back a lease record that late commits expect', async () => {
  const { kv, join, run, pass } = newSite();
  const a = await join('a');
  const first = await a.raise();
  const stalePage = await kv.range({ ...allLeaseRecords, limit: 100 });
  await run(first.passed());
  await run((await a.raise()).passed());
  const lease = await kv.get(nodeKeys('a').lease);
  a.stalePages.push(stalePage);
  await pass(2_000);
  expect([a.stalePages, await kv.get(nodeKeys('a').lease)]).toEqual([[], lease]);
});

test('a stale read does not make the report of an earlier barrier count', async () => {
  const { kv, join, run, pass } = newSite();
  const a = await join('a');
  await run((await a.raise()).passed());
  const stalePage = await kv.range({ ...allLeaseRecords, limit: 100 });
  a.writes.begin();
  const barrier = await a.raise();
  a.stalePages.push(stalePage);
  await pass(2_000);
  expect([a.stalePages, barrier.waitingFor()]).toEqual([[], 'running writes on a']);
});

test('a barrier that was lost before its node has read it is not passed by a late report', async () => {
  const { kv, join, run, pass } = newSite();
  const [a, b] = [await join('a'), await join('b')];
  const endFirstWrite = b.writes.begin();
  const { revision } = await kv.status();
  await pass(10_100);
  const lost = await a.raise();
  await run(b.membership.refresh());
  kv.file.rollbackTo(revision);
  b.writes.begin();
  await pass(20_000);
  await b.raise();
  endFirstWrite();
  await pass(2_000);
  expect(lost.waitingFor()).toBe('running writes on b');
});

test.each(['doubtedTo', 'restarts'])('a lost barrier from a former primary does not count (%s)', async (sign) => {
  const { kv, join, pass } = newSite();
  const [a, b] = [await join('a'), await join('b')];
  const endFirstWrite = b.writes.begin();
  const { revision } = await kv.status();
  await pass(10_000);
  await b.raise();
  await pass(1_000);
  const formerPage = await kv.range({ ...allLeaseRecords, limit: 100 });
  kv.file.rollbackTo(revision);
  b.writes.begin();
  const barrier = await a.raise();
  await pass(20_000);
  await b.raise();
  a.stalePages.push({ ...formerPage, [sign]: 1 });
  await pass(2_000);
  endFirstWrite();
  await pass(2_000);
  expect(barrier.waitingFor()).toBe('running writes on b');
});

test('a barrier that was replaced at once does not wait for later writes', async () => {
  const { join, run } = newSite();
  const [a, b] = [await join('a'), await join('b')];
  const endFirstWrite = b.writes.begin();
  const barrier = await a.raise();
  await run(b.membership.refresh());
  b.writes.begin();
  await b.raise();
  endFirstWrite();
  await run(barrier.passed());
  expect(barrier.waitingFor()).toBeUndefined();
});

test('a node passes a barrier while new ones come faster than it commits', async () => {
  const { time, join, pass } = newSite();
  const [a, b] = [await join('a'), await join('b')];
  const barrier = await a.raise();
  await a.raise();
  for (let count = 0; count < 50 && barrier.waitingFor() !== undefined; count++) {
    b.stalledToMs = time.nowMs + 300;
    await a.raise();
    await pass(100);
  }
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
