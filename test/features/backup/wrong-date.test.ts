/** The order and the dates of snapshots after a wrong clock. All times are days since the first backup. */
import { expect, test } from 'vitest';
import { dayMs } from '../../../src/base/units.ts';
import { printBackups } from '../../../src/cli/common/backup-status.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { prune } from '../../../src/features/backup/prune.ts';
import { chooseSnapshot } from '../../../src/features/backup/service/snapshots.ts';
import type { Snapshot } from '../../../src/features/backup/snapshot.ts';
import { Stamps } from '../../../src/store/catalog/stamps.ts';
import { Backups } from './in-memory.ts';

const firstMs = Date.parse('2030-01-01T12:00Z');
const msOf = (day: number) => firstMs + day * dayMs;
const dayOf = ({ atMs }: Snapshot) => (atMs - firstMs) / dayMs;

/** A pair has the later and the earlier date of a store that doubts its clock. */
async function backUpOn(...days: (number | [number, number])[]) {
  const { repository, source } = await Backups.start();
  for (const day of days) {
    const [later, earlier] = typeof day === 'number' ? [day, day] : day;
    const stamps = new Stamps({ wallMs: () => msOf(later), passedMs: () => msOf(earlier) });
    await createSnapshot(repository, { ...source, stamps }, { scope: 'store' });
  }
  const listed = async () => (await repository.snapshots()).snapshots.map(dayOf);
  return {
    listed,
    chosen: async (day?: number) =>
      dayOf((await chooseSnapshot(repository, day === undefined ? {} : { atMs: msOf(day) }, {})).snapshot),
    keptOn: (day: number, daily: number) =>
      prune(repository, source, { keep: { allForMs: dayMs, daily, weekly: 0 }, nowMs: msOf(day) }).then(listed),
  };
}

test('snapshots keep a doubted date until a correction disproves it, and then age by the counted one', async () => {
  expect(await (await backUpOn(0, [366, 1], [367, 2])).listed()).toEqual([0, 366, 367]);
  const { listed, chosen, keptOn } = await backUpOn(0, [366, 1], [367, 2], 5, 6);
  expect(await listed()).toEqual([0, 1, 2, 5, 6]);
  expect([await chosen(), await chosen(5.5), await chosen(1.5), await chosen(400)]).toEqual([6, 5, 1, 6]);
  expect(await keptOn(6, 3)).toEqual([2, 5, 6]);
});

test('a date in the future that was believed affects no later snapshot', async () => {
  const { chosen, keptOn } = await backUpOn(0, 4, 1, 2, 3, 4.25, 6);
  expect([await chosen(1.5), await chosen(5)]).toEqual([1, 4.25]);
  expect(await keptOn(6, 2)).toEqual([4.25, 6]);
});

test('a date in the past that was believed makes no earlier snapshot look old', async () => {
  const { chosen, keptOn } = await backUpOn(0, 1, 2, -365);
  expect(await chosen()).toBe(-365);
  expect(await keptOn(3, 4)).toEqual([0, 1, 2, -365]);
});

test.each([
  { wrong: 'a believed date in the future', days: [0, 4, 1, 2, 3], at: 5 },
  { wrong: 'a believed date in the past', days: [0, 1, 2, -365], at: 1.5 },
  {
    wrong: 'two doubts in opposite directions',
    days: [
      [1, -364],
      [366, 1],
    ] as [number, number][],
    at: 2,
  },
  { wrong: 'a doubted date that no backup has followed', days: [0, [366, 1] as [number, number]], at: 2 },
])('--at names both snapshots that may fit after $wrong, and chooses neither', async ({ days, at }) => {
  await expect((await backUpOn(...days)).chosen(at)).rejects.toThrow(/both snapshot \w{8} .* and snapshot \w{8} /);
});

test('--at works while the date is unconfirmed after a long stop', async () => {
  const { chosen } = await backUpOn(0, [30, 0.1], [31, 1.1]);
  expect([await chosen(30.5), await chosen(32)]).toEqual([30, 31]);
});

test("status gives the age of a backup by the store's date, even if that is a year ahead of the caller's", () => {
  const run = { lastGoodMs: msOf(363), unreadable: 0, isOverdue: false };
  const backups = { url: '/backups', backup: run, drill: run, nowMs: msOf(365), neededKeys: [], missingKeys: [] };
  expect(printBackups(backups)).toContain('last good backup 2 d');
});
