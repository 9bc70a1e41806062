import { expect, test } from 'vitest';
import { keysOf, Machine } from '../../../../test/simulation/journal/machine.ts';
import { hasCompleteHistory, verifyPlaces } from './inspect.ts';

async function filled() {
  const machine = new Machine(4, { rotateBytes: 500, syncTimeoutMs: 500 });
  const kv = await machine.open({ journals: machine.places(3) });
  for (let at = 0; at < 9; at++) await machine.put(kv, `key ${at}`);
  return { machine, kv };
}

test('reports intact journals of a running and of a stopped store', async () => {
  const { machine, kv } = await filled();
  const whole = { state: 'intact', revision: 9, problems: [] };
  expect(await machine.until(kv.verifyJournals())).toMatchObject([whole, whole, whole]);
  await machine.until(kv.close());
  const stopped = await machine.until(verifyPlaces(machine.places(), machine.storeId));
  expect(stopped).toMatchObject([whole, whole, whole]); // the fourth is not a journal
  expect(stopped.map(({ path }) => path)).toEqual(['/disk0', '/disk1', '/disk2']);
});

test('finds and names damage in all files', async () => {
  const { machine, kv } = await filled();
  const [first, second, third] = machine.disks.map(({ memory }) => memory);
  first?.corrupt('log-000000000000002', 300, new Uint8Array(20));
  second?.corrupt('snapshot-000000000000000', 180, new Uint8Array(2).fill(7));
  await third?.remove('log-000000000000003');
  const [damaged, snapshot, lost] = await machine.until(kv.verifyJournals());
  expect(damaged).toMatchObject({ state: 'damaged', revision: undefined });
  expect(damaged?.problems.map(({ file }) => file)).toEqual(['log-000000000000002', '']);
  expect(snapshot?.problems.map(({ file }) => file)).toContain('snapshot-000000000000000');
  expect(lost).toMatchObject({ state: 'damaged', problems: [{ problem: 'records that were synced are lost' }] });
});

test('reports unreadable and hung journals as missing', async () => {
  const { machine, kv } = await filled();
  machine.disk(0).goAway();
  machine.disk(1).schedule.force('list', 'hang');
  const reported = await machine.until(kv.verifyJournals());
  expect(reported.map(({ state }) => state)).toEqual(['missing', 'missing', 'intact']);
  expect(reported[0]?.problems).toEqual([{ file: '', problem: '/disk0 is away' }]);
});

/** Returns a machine that has lost its database. The headers of the damaged snapshots stay readable. */
async function withDamagedSnapshots(disks: readonly number[]): Promise<Machine> {
  const machine = new Machine(3, { rotateBytes: 500, snapshotBytes: 1500, maintainIntervalMs: 100 });
  const kv = await machine.open();
  for (let at = 0; at < 60; at++) await machine.put(kv, `key ${at}`);
  await machine.time.until(machine.clock.sleep(1000), 2000);
  for (let at = 60; at < 65; at++) await machine.put(kv, `key ${at}`);
  machine.crash();
  machine.loseCatalog();
  for (const disk of disks) await damageFiles(machine, disk, 'snapshot-');
  return machine;
}

async function damageFiles(machine: Machine, disk: number, prefix: string): Promise<void> {
  const { memory } = machine.disk(disk);
  for (const name of await memory.list(''))
    if (name.startsWith(prefix)) memory.corrupt(name, 300, new Uint8Array(9).fill(7));
}

test('the history is complete if one journal has the snapshot and another one has the records', async () => {
  const machine = await withDamagedSnapshots([1, 2]);
  await damageFiles(machine, 0, 'log-');
  const journals = await machine.until(verifyPlaces(machine.places(), machine.storeId));
  expect(journals.filter(({ problems }) => problems.length > 0)).toHaveLength(3);
  expect(await machine.until(hasCompleteHistory(machine.places(), machine.storeId))).toBe(true);
  expect(await keysOf(await machine.open())).toHaveLength(65);
});

test('the history is incomplete if all snapshots are damaged', async () => {
  const machine = await withDamagedSnapshots([0, 1, 2]);
  expect(await machine.until(hasCompleteHistory(machine.places(), machine.storeId))).toBe(false);
});
