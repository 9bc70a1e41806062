import { describe, expect, test } from 'vitest';
import { keysOf, Machine, statesOf } from '../../../../test/simulation/journal/machine.ts';
import { utf8 } from '../../../base/bytes.ts';
import type { CopysetError } from '../../../base/errors.ts';

const small = { rotateBytes: 500, snapshotBytes: 1500, maintainIntervalMs: 100 };

async function machineWith(keys: number, disks = 3): Promise<Machine> {
  const machine = new Machine(disks, small);
  const kv = await machine.open();
  for (let at = 0; at < keys; at++) await machine.put(kv, key(at));
  machine.crash();
  return machine;
}

const key = (at: number) => `key ${String(at).padStart(3, '0')}`;
const keys = (count: number) => Array.from({ length: count }, (_, at) => key(at));

describe('a start', () => {
  test('after a crash recovers every commit and starts a new term', async () => {
    const machine = await machineWith(5);
    const kv = await machine.open();
    expect(await keysOf(kv)).toEqual(keys(5));
    expect(kv.journalStatus()).toMatchObject({ term: 2, setNumber: 1, revision: 5, readOnly: undefined });
  });

  test('rebuilds a lost catalog from the newest snapshot and the log, and reports progress', async () => {
    const machine = new Machine(3, small);
    const first = await machine.open();
    for (let at = 0; at < 60; at++) await machine.put(first, key(at));
    await machine.time.until(machine.clock.sleep(1000), 2000);
    for (let at = 60; at < 70; at++) await machine.put(first, key(at));
    machine.crash();
    machine.loseCatalog();
    const told: number[] = [];
    const kv = await machine.open({ progress: ({ doneBytes, totalBytes }) => void told.push(doneBytes / totalBytes) });
    expect(await keysOf(kv)).toEqual(keys(70));
    expect(await kv.status()).toMatchObject({ revision: 70, incarnation: 'first' });
    await expect(kv.changes(0, 1)).rejects.toMatchObject({ code: 'kv.compacted' });
    expect(told.length).toBeGreaterThan(5);
    expect(told).toEqual(told.toSorted((left, right) => left - right));
    expect(Math.max(...told)).toBeLessThanOrEqual(1);
  });

  test('rejects a catalog that is newer than the journals', async () => {
    const machine = await machineWith(5);
    const old = await machine.disk(0).copy();
    const kv = await machine.open();
    await machine.put(kv, key(5));
    machine.crash();
    for (const disk of machine.disks) await disk.replace(old);
    for (const [at, disk] of machine.disks.entries()) if (at > 0) await disk.replace(new Map());
    await expect(machine.open()).rejects.toMatchObject({ code: 'journal.missing' });
  });

  test('rejects a catalog of another incarnation', async () => {
    const machine = await machineWith(5);
    machine.loseCatalog();
    const stray = new Machine(1);
    stray.file = machine.file;
    await stray.put(await stray.open(), 'stray');
    machine.file = machine.file.clone();
    await expect(machine.open()).rejects.toMatchObject({ code: 'catalog.damaged' });
  });

  test('needs at least one journal, and each in its own failure domain', async () => {
    const machine = new Machine(2);
    await expect(machine.open({ journals: [] })).rejects.toMatchObject({ code: 'request.invalid' });
    const journals = machine.places().map((place) => ({ ...place, domain: 'same' }));
    await expect(machine.open({ journals })).rejects.toMatchObject({ code: 'request.invalid' });
  });

  test('does not wait for a journal on a hung disk', async () => {
    const machine = await machineWith(5);
    const before = machine.time.nowMs;
    machine.disk(1).schedule.force('read', 'hang', 2);
    const kv = await machine.open({ limits: { inspectTimeoutMs: 400 } });
    expect(machine.time.nowMs - before).toBeLessThan(1000);
    expect(await keysOf(kv)).toEqual(keys(5));
    expect(statesOf(kv)[1]).toBe('missing');
  });

  test('fails while another process uses a journal', async () => {
    const machine = new Machine(3);
    const kv = await machine.open();
    await expect(machine.open()).rejects.toMatchObject({ code: 'volume.locked' });
    await machine.until(kv.close());
    await machine.open();
  });
});

test('writes records again that an earlier process may not have synced', async () => {
  for (let seed = 0; seed < 10; seed++) {
    const machine = await machineWith(2, 1);
    const first = await machine.open();
    machine.disk(0).schedule.force('sync', 'hang');
    const doubt = first.commit({ put: [{ key: utf8(key(2)), value: utf8('value') }] });
    doubt.catch(() => undefined);
    for (let steps = 0; steps < 3; steps++) await machine.time.step();
    machine.crash();
    const second = await machine.open();
    expect(await keysOf(second)).toEqual(keys(3));
    await machine.put(second, key(3));
    machine.cutPower(seed);
    machine.disk(0).repairDamage();
    expect(await keysOf(await machine.open()), `seed ${seed}`).toEqual(keys(4));
  }
});

describe('with too few journals', () => {
  test('the start fails, names volumes and paths, and succeeds when they return', async () => {
    const machine = await machineWith(5);
    machine.disk(1).goAway();
    machine.disk(2).goAway();
    const refusal = await machine.open().catch((error: CopysetError) => error);
    expect(refusal).toMatchObject({
      code: 'journal.missing',
      details: { needed: machine.ids.slice(1), paths: ['/disk1', '/disk2'] },
    });
    machine.disk(2).repairDamage();
    expect(await keysOf(await machine.open())).toEqual(keys(5));
  });

  test('the start waits for them if `waitFor` is given', async () => {
    const machine = await machineWith(5);
    machine.disk(1).goAway();
    machine.disk(2).goAway();
    let asked = 0;
    const waitFor = async () => {
      await machine.clock.sleep(1000);
      if (++asked === 3) machine.disk(1).repairDamage();
    };
    expect(await keysOf(await machine.open({ waitFor }))).toEqual(keys(5));
    expect(asked).toBe(3);
  });

  test('the first start creates nothing', async () => {
    const machine = new Machine(3);
    machine.disk(2).goAway();
    await expect(machine.open()).rejects.toMatchObject({ code: 'journal.missing', details: { paths: ['/disk2'] } });
    machine.disk(2).repairDamage();
    await machine.put(await machine.open(), 'key');
  });

  test('a loss can be accepted: the available journals continue with a new incarnation', async () => {
    const machine = await machineWith(5);
    machine.loseCatalog();
    machine.disk(1).goAway();
    machine.disk(2).goAway();
    const kv = await machine.open({ acceptLoss: async () => true });
    expect(await keysOf(kv)).toEqual(keys(5));
    expect(kv.journalStatus().members).toEqual([machine.ids[0]]);
    expect(kv.journalStatus().setNumber).toBeGreaterThan(1);
    expect((await kv.status()).incarnation).not.toBe('first');
    await machine.put(kv, key(5));
    machine.crash();
    for (const disk of machine.disks) disk.repairDamage();
    expect(await keysOf(await machine.open())).toEqual(keys(6));
  });

  test('journals that return after their loss was accepted are outdated', async () => {
    const machine = await machineWith(5);
    machine.disk(1).goAway();
    machine.disk(2).goAway();
    await machine.put(await machine.open({ acceptLoss: async () => true }), key(5));
    machine.crash();
    for (const disk of machine.disks) disk.repairDamage();
    machine.disk(0).goAway();
    await expect(machine.open()).rejects.toMatchObject({
      code: 'journal.missing',
      message: expect.stringContaining('outdated'),
    });
    // The database is newer than both. If the only new journal is lost too, it is what remains.
    const offered: unknown[] = [];
    const acceptLoss = async (remaining: unknown) => offered.push(remaining) > 0;
    expect(await keysOf(await machine.open({ acceptLoss }))).toEqual(keys(6));
    expect(offered).toMatchObject([{ journal: undefined, revision: 6 }]);
  });

  test('an interrupted start after an accepted loss is completed without asking again', async () => {
    const machine = await machineWith(5);
    const before = machine.file.clone();
    machine.disk(1).goAway();
    machine.disk(2).goAway();
    await machine.open({ acceptLoss: async () => true });
    machine.crash();
    machine.file = before; // as if the database had not followed the new journals yet
    expect(await keysOf(await machine.open())).toEqual(keys(5));
  });

  test('a loss cannot be accepted if no journal is available', async () => {
    const machine = await machineWith(1);
    for (const disk of machine.disks) disk.goAway();
    await expect(machine.open({ acceptLoss: async () => true })).rejects.toMatchObject({ code: 'journal.missing' });
  });

  test('accepting a loss has no effect if nothing is lost', async () => {
    const machine = await machineWith(5);
    const kv = await machine.open({ acceptLoss: async () => true });
    expect(await kv.status()).toMatchObject({ revision: 5, incarnation: 'first' });
  });
});

describe('a journal that lost data', () => {
  test.each([
    ['all of it', async (machine: Machine) => machine.disk(0).replace(new Map())],
    [
      'bytes in its middle',
      async ({ disks: [disk] }: Machine) =>
        disk?.memory.corrupt('log-000000000000002', 300, new Uint8Array(50).fill(7)),
    ],
    ['a file', async ({ disks: [disk] }: Machine) => disk?.memory.remove('log-000000000000002')],
    ['its snapshot', async ({ disks: [disk] }: Machine) => disk?.memory.remove('snapshot-000000000000000')],
  ])('%s is restored from the others', async (_, wound) => {
    const machine = await machineWith(9);
    await wound(machine);
    const kv = await machine.open();
    expect(await keysOf(kv)).toEqual(keys(9));
    await machine.untilTrue(() => statesOf(kv).every((state) => state === 'ok'));
    machine.crash();
    machine.loseCatalog();
    await machine.disk(1).replace(new Map());
    expect(await keysOf(await machine.open())).toEqual(keys(9));
  });

  test('without the others it is not truncated: the start fails unless the catalog contains everything', async () => {
    const machine = await machineWith(9, 1);
    const { file } = machine;
    machine.disk(0).memory.corrupt('log-000000000000002', 300, new Uint8Array(50).fill(7));
    machine.loseCatalog();
    await expect(machine.open()).rejects.toMatchObject({ code: 'journal.damaged', details: { paths: ['/disk0'] } });
    machine.file = file;
    const kv = await machine.open();
    expect(await keysOf(kv)).toEqual(keys(9));
    expect(await machine.until(kv.verifyJournals())).toMatchObject([{ state: 'intact', revision: 9, problems: [] }]);
  });

  test('a restored old copy is ignored and brought up to date', async () => {
    const machine = await machineWith(4);
    const old = await machine.disk(0).copy();
    const kv = await machine.open();
    for (let at = 4; at < 9; at++) await machine.put(kv, key(at));
    machine.crash();
    await machine.disk(0).replace(old);
    await machine.open();
    machine.crash();
    machine.loseCatalog();
    await machine.disk(2).replace(new Map());
    expect(await keysOf(await machine.open())).toEqual(keys(9));
  });

  test('a damaged snapshot is replaced by that of another journal', async () => {
    const machine = new Machine(3, small);
    const first = await machine.open();
    for (let at = 0; at < 60; at++) await machine.put(first, key(at));
    await machine.untilTrue(() => first.journalStatus().places.every(({ bytes }) => bytes < 4500));
    machine.crash();
    machine.loseCatalog();
    const snapshots = (await machine.disk(0).memory.list('')).filter((name) => name.startsWith('snapshot-'));
    for (const name of snapshots) machine.disk(0).memory.corrupt(name, 400, new Uint8Array(9).fill(7));
    const kv = await machine.open();
    expect(await keysOf(kv)).toEqual(keys(60));
    const problems = async () => (await machine.until(kv.verifyJournals())).flatMap((one) => one.problems);
    expect(await problems()).not.toEqual([]);
    await machine.time.until(machine.clock.sleep(1000), 2000);
    expect(await problems()).toEqual([]);
  });
});
