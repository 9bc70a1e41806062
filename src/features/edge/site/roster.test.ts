import { expect, test } from 'vitest';
import { CopysetError } from '../../../base/errors.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { dayMs } from '../../../base/units.ts';
import { withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';
import { type MemberInfo, maxMembers, readMembers } from './member-records.ts';
import { checkReport, duplicatesOf } from './member-report.ts';
import { Roster } from './roster.ts';

function reportOf(info: Partial<MemberInfo>, atMs = 0) {
  const report = { budgetBytes: 0, usedBytes: atMs, pinnedBytes: 0, missingBytes: 0, atMs: 0 };
  const usual = { name: 'a', address: '10.0.0.1:1', unreachable: [], sentWrongBytes: [] };
  return checkReport({ info: { ...usual, ...info }, report }, { address: '::ffff:10.0.0.9', atMs });
}

function start() {
  const state = { nowMs: 0, dateMs: 1_000 * dayMs, isFull: false, commits: 0 };
  const memory = new MemoryKv({ random });
  const kv = withCommit(memory, async (commit) => {
    if (state.isFull && commit.put?.length !== 0)
      throw new CopysetError('kv.unreachable', 'The catalog takes no writes');
    state.commits += 1;
    return await memory.commit(commit);
  });
  const clock = { monotonicMs: () => state.nowMs, wallMs: () => state.dateMs + state.nowMs };
  /** Each caller is a node, the name of a member and its port. They call once a second. */
  const run = async (seconds: number, ...callers: (readonly [Roster, string, number?])[]) => {
    for (let second = 0; second < seconds; second++) {
      state.nowMs += 1_000;
      await Promise.all(
        callers.map(([node, name, port = 1]) =>
          node.hear(reportOf({ name, address: `10.0.0.1:${port}` }, clock.wallMs()), {}),
        ),
      );
    }
  };
  const newNode = () => new Roster({ kv, clock }, 'edge');
  return { state, run, one: newNode(), two: newNode(), records: () => readMembers(kv, 'edge', {}) };
}

const namesAt = ({ list }: Roster) => list?.members.map(({ name, isSilent }) => (isSilent ? `(${name})` : name)).join();

test('nodes agree on the list, mark a silent member, and drop it after ten minutes', async () => {
  const { state, run, one, two } = start();
  await run(60, [one, 'a'], [two, 'b']);
  expect(namesAt(one)).toBe('a,b');
  expect(two.list).toEqual(one.list);
  expect(state.commits).toBe(12);
  await run(32, [one, 'a']);
  expect(namesAt(one)).toBe('a,(b)');
  expect(one.list?.digest).not.toBe(two.list?.digest);
  await run(2, [one, 'a'], [two, 'b']);
  expect(namesAt(one)).toBe('a,b');
  await run(590, [one, 'a']);
  expect(namesAt(one)).toBe('a,(b)');
  await run(12, [one, 'a']);
  expect(namesAt(one)).toBe('a');
});

test('an outage, a full catalog and a wrong date do not change the list', async () => {
  const { state, run, one, two } = start();
  await run(2, [one, 'a'], [one, 'b']);
  state.nowMs += dayMs;
  await run(3, [one, 'a']);
  expect(namesAt(one)).toBe('a,b');
  state.isFull = true;
  await run(700, [one, 'a'], [two, 'b']);
  expect([namesAt(one), namesAt(two)]).toEqual(['a,b', 'a,b']);
  state.isFull = false;
  for (const days of [365, -730]) {
    state.dateMs += days * dayMs;
    await run(2, [one, 'a']);
    expect(namesAt(one)).toBe('a,b');
    await run(40, [one, 'a'], [two, 'b']);
    expect(namesAt(one)).toBe('a,b');
  }
});

test('a new address counts at once, and two machines with one name are reported until one stops', async () => {
  const { state, run, one, two, records } = start();
  const duplicates = async () => (await records()).flatMap(duplicatesOf);
  for (const port of [1, 2, 3]) await run(1, [one, 'a', port]);
  expect(one.list?.members).toMatchObject([{ address: '10.0.0.1:3' }]);
  expect(await duplicates()).toEqual([]);
  await run(45, [one, 'a', 3]);
  await run(5, [one, 'a', 3], [two, 'a', 4]);
  state.commits = 0;
  for (let second = 0; second < 100; second++) {
    await run(1, [one, 'a', 3], [two, 'a', 4]);
    expect(await duplicates()).toHaveLength(1);
  }
  expect(state.commits).toBeLessThan(40);
  await run(45, [one, 'a', 3]);
  expect(await duplicates()).toEqual([]);
});

test('members that start together share commits, and those beyond the limit are not stored', async () => {
  const { state, run, one, records } = start();
  await run(2, ...Array.from({ length: maxMembers + 50 }, (_, at) => [one, `gpu${at}`] as const));
  expect(await records()).toHaveLength(maxMembers);
  expect(state.commits).toBeLessThan(20);
});

test('the info of a member is bounded, and safe to print', () => {
  for (const info of [
    { name: '' },
    { name: 'a`b' },
    { name: 'a'.repeat(254) },
    { address: 'example.com:1' },
    { address: '10.0.0.1:0' },
  ])
    expect(() => reportOf(info)).toThrow(/Set --m/);
  const { info } = reportOf({ address: '[::]:7', unreachable: ['\x1b[2J', ...'abcdefghijk'.split('')] });
  expect([info.address, info.unreachable.join('')]).toEqual(['10.0.0.9:7', 'abcdefg']);
});
