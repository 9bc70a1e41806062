import { beforeEach, expect, test } from 'vitest';
import { equalBytes, totalBytes, utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { GiB, MiB } from '../../base/units.ts';
import { jobPositionKey, openCursor, removeCursor } from '../catalog/positions.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { LogTrimmer } from './log-trimmer.ts';

const { signal } = new AbortController();
const retained = { atLeast: 5, whenFull: 2 };
const quotaBytes = 1_000_000;

let kv: MemoryKv;
let state: { nowMs: number; wallMs: number; isFull: boolean; usedBytes: number };

beforeEach(() => {
  kv = new MemoryKv({ random: seededRandom(1) });
  state = { nowMs: 0, wallMs: 0, isFull: false, usedBytes: 0 };
});

function start(node: string | undefined, { reportsSpace = true, quota = quotaBytes } = {}): LogTrimmer {
  const space = () => ({ usedBytes: state.usedBytes, fileBytes: state.usedBytes, quotaBytes: quota });
  return new LogTrimmer({
    catalog: {
      kv,
      hasQuota: true,
      isFull: () => state.isFull,
      status: async () => ({ ...(await kv.status()), journals: [], ...(reportsSpace && { space: space() }) }),
    },
    clock: { ...systemClock, monotonicMs: () => state.nowMs, wallMs: () => state.wallMs },
    duties: { node },
    retained,
  });
}

/** Commits once per minute, and returns how many revisions the log has afterwards. */
async function run(trimmer: LogTrimmer, minutes: number): Promise<number> {
  for (let minute = 0; minute < minutes; minute++) {
    state.nowMs += 60_000;
    await kv.commit({ put: [{ key: utf8('Z'), value: utf8('') }] });
    await trimmer.round(signal);
  }
  const { revision, trimmedTo } = await kv.status();
  return revision - trimmedTo;
}

async function retainedMinutes(): Promise<number> {
  const changes = await kv.changes((await kv.status()).trimmedTo, 1_000);
  return changes.filter(({ puts }) => puts.some(({ key }) => equalBytes(key, utf8('Z')))).length;
}

test('a site keeps the changes of an hour, even if the date jumps', async () => {
  const trimmer = start('a');
  await run(trimmer, 30);
  for (let day = 0; day < 70; day++) {
    state.wallMs += 86_400_000;
    await trimmer.round(signal);
  }
  await run(trimmer, 1);
  expect(await retainedMinutes()).toBe(31);
  await run(trimmer, 100);
  expect(await retainedMinutes()).toBe(60);
});

test('each new coordinator adds only a minute to the hour', async () => {
  for (const node of ['a', 'b', 'c']) await run(start(node), 45);
  expect(await retainedMinutes()).toBe(61);
});

test('neither quick restarts nor two coordinators at once shorten the hour', async () => {
  const [first, second] = [start('a'), start('b')];
  for (let minute = 0; minute < 100; minute++) {
    await run(first, 1);
    for (const other of [second, start('c')]) await other.round(signal);
  }
  expect(await retainedMinutes()).toBe(60);
});

test('a damaged list of revisions is replaced', async () => {
  await kv.commit({ put: [{ key: jobPositionKey('trim', undefined), value: Uint8Array.of(1, 255) }] });
  await run(start('a'), 100);
  expect(await retainedMinutes()).toBe(60);
});

test('the hour is given up if the catalog needs the space', async () => {
  const trimmer = start('a');
  await run(trimmer, 30);
  state.usedBytes = quotaBytes / 4;
  expect(await run(trimmer, 1)).toBe(retained.atLeast);
  Object.assign(state, { usedBytes: 0, isFull: true });
  expect(await run(trimmer, 1)).toBe(retained.whenFull);
});

test('the hour is given up if a catalog with a quota does not say how full it is', async () => {
  expect(await run(start('a', { reportsSpace: false }), 30)).toBe(retained.atLeast);
});

test('a store on one machine keeps only a number of revisions', async () => {
  expect(await run(start(undefined), 30)).toBe(retained.atLeast);
});

test('a long log is trimmed in steps, so that no call of the database runs into its timeout', async () => {
  const steps: number[] = [];
  const status = { ...(await kv.status()), revision: 1_000_000, trimmedTo: 1 };
  kv.status = async () => status;
  kv.trim = async (upTo) => {
    steps.push(upTo - status.trimmedTo);
    status.trimmedTo = upTo;
  };
  await start(undefined).round(signal);
  expect(status.trimmedTo).toBe(status.revision - retained.atLeast);
  expect(Math.max(...steps)).toBeLessThanOrEqual(50_000);
});

test('the log has a limit in bytes, which overrides the hour and every cursor', async () => {
  await openCursor(kv, 'a reader that never returns');
  for (let at = 0; at < 50; at++) await kv.commit({ put: [{ key: utf8('Z'), value: new Uint8Array(10_000) }] });
  await run(start('a'), 2);
  const kept = await kv.changes((await kv.status()).trimmedTo, 100);
  const bytes = totalBytes(kept.flatMap(({ puts }) => puts.map(({ value }) => value)));
  expect(bytes).toBeLessThanOrEqual(quotaBytes / 8);
  expect(bytes).toBeGreaterThan(quotaBytes / 16);
  state.usedBytes = 0.8 * quotaBytes;
  expect(await run(start('a'), 2)).toBeLessThan(kept.length / 2);
});

test('a list of revisions that cannot be written is reported, and the limit in bytes still applies', async () => {
  const trimmer = start('a');
  await run(trimmer, 1);
  for (let at = 0; at < 50; at++) await kv.commit({ put: [{ key: utf8('Z'), value: new Uint8Array(10_000) }] });
  state.nowMs += 60_000;
  kv.commit = () => Promise.reject(new CopysetError('busy', 'the database is overloaded'));
  await expect(trimmer.round(signal)).rejects.toMatchObject({ code: 'busy' });
  expect((await kv.status()).trimmedTo).toBeGreaterThan(25);
});

test('etcd keeps a long log only for a running reader', async () => {
  const quota = 8 * GiB;
  await openCursor(kv, 'running');
  await openCursor(kv, 'waiting', { maxLag: 1_000 });
  const put = [{ key: utf8('Z'), value: new Uint8Array(500_000) }];
  for (let at = 0; at < 300; at++) await kv.commit({ put });
  expect(await run(start('a', { quota }), 1)).toBeGreaterThan(300);
  await removeCursor(kv, 'running');
  const kept = await run(start('a', { quota }), 1);
  expect(kept).toBeCloseTo((128 * MiB) / 500_000, -1);
});

test('a waiting reader keeps the log until a scan is cheaper, or the space is needed', async () => {
  const trimmer = start(undefined);
  await openCursor(kv, 'backup', { maxLag: 20 });
  expect([await run(trimmer, 19), await run(trimmer, 1)]).toEqual([20, retained.atLeast]);
  await openCursor(kv, 'backup', { maxLag: 20 });
  state.usedBytes = 0.7 * quotaBytes;
  expect(await run(trimmer, 10)).toBe(retained.atLeast);
});
