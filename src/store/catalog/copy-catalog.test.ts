import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { FaultSchedule } from '../../base/fault-schedule.ts';
import { seededRandom } from '../../base/random.ts';
import { withKvFaults } from '../kv/faults/faulty-kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { copyCatalog } from './copy-catalog.ts';

const random = seededRandom(3);
const newKv = () => new MemoryKv({ random });

async function fill(kv: MemoryKv, count: number, seed: number): Promise<void> {
  const values = seededRandom(seed);
  for (let at = 0; at < count; at++) {
    const key = utf8(`O${String(values.integer(5_000)).padStart(6, '0')}`);
    await kv.commit({ put: [{ key, value: values.bytes(values.integer(50)) }] });
  }
}

async function contentOf(kv: MemoryKv): Promise<readonly string[]> {
  const { entries } = await kv.range({ from: utf8(''), limit: 100_000 });
  return entries.map(({ key, value }) => `${Buffer.from(key).toString()} ${Buffer.from(value).toString('hex')}`);
}

test('a copy makes both equal, whatever the target contained, and a second run finds nothing to do', async () => {
  const [from, to] = [newKv(), newKv()];
  await fill(from, 4_000, 1);
  await fill(to, 3_000, 2);
  const differences = await copyCatalog(from, to, { onlyCompares: true });
  expect(differences).toBeGreaterThan(1_000);
  expect(await copyCatalog(from, to)).toBe(differences);
  expect(await contentOf(to)).toEqual(await contentOf(from));
  expect(await copyCatalog(from, to)).toBe(0);
});

test('an interrupted copy goes on where it stopped', async () => {
  const [from, to] = [newKv(), newKv()];
  await fill(from, 4_000, 1);
  const stop = new AbortController();
  let compared = 0;
  const onProgress = (entries: number) => {
    compared += entries;
    if (compared >= 2_000) stop.abort();
  };
  await expect(copyCatalog(from, to, { signal: stop.signal, onProgress })).rejects.toMatchObject({
    code: 'request.aborted',
  });
  const copied = (await contentOf(to)).length;
  const all = (await contentOf(from)).length;
  expect(copied).toBeGreaterThan(0);
  expect(await copyCatalog(from, to)).toBe(all - copied);
  expect(await contentOf(to)).toEqual(await contentOf(from));
});

test('the record of the active process belongs to each catalog alone', async () => {
  const [from, to] = [newKv(), newKv()];
  await from.commit({ put: [{ key: utf8('A'), value: utf8('from') }] });
  await to.commit({ put: [{ key: utf8('A'), value: utf8('to') }] });
  expect(await copyCatalog(from, to)).toBe(0);
  expect((await to.get(utf8('A')))?.value).toEqual(utf8('to'));
});

test('a copy survives a failed page and a lost commit', async () => {
  const [from, to] = [newKv(), newKv()];
  await fill(from, 2_000, 1);
  const faults = { schedule: new FaultSchedule({ seed: 1 }), clock: systemClock };
  faults.schedule.force('range', 'error', 3);
  faults.schedule.force('commit', 'torn', 2);
  await copyCatalog(withKvFaults(from, faults), withKvFaults(to, faults), { clock: systemClock });
  expect(await contentOf(to)).toEqual(await contentOf(from));
});

test('a large copy does not stay in the change log of the target', async () => {
  const [from, to] = [newKv(), newKv()];
  for (let at = 0; at < 40; at++) await from.commit({ put: [{ key: utf8(`O${at}`), value: new Uint8Array(500_000) }] });
  expect(await copyCatalog(from, to)).toBe(40);
  expect((await to.status()).logBytes).toBeLessThan(10_000_000);
});
