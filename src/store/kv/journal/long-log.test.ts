import { expect, test } from 'vitest';
import { keysOf, Machine, statesOf } from '../../../../test/simulation/journal/machine.ts';
import { logName } from './files.ts';

const commits = 60;

/** Each journal has about ten log files. An early file of the first journal is damaged after its first record. */
async function crashedWithOldDamage(): Promise<Machine> {
  const machine = new Machine(3, { rotateBytes: 6_000, startReadBytes: 6_000 });
  const kv = await machine.open();
  for (let at = 0; at < commits; at++) await machine.put(kv, `key ${at}`, 'x'.repeat(1_000));
  machine.crash();
  machine.disk(0).memory.corrupt(logName(3), 4_000, new Uint8Array(20));
  return machine;
}

test('a start does not read old log files, even to replay the newest commits, and a scrub does', async () => {
  const machine = await crashedWithOldDamage();
  machine.file.rollbackTo(commits - 10);
  const kv = await machine.open();
  await machine.put(kv, 'one more');
  expect(await keysOf(kv)).toHaveLength(commits + 1);
  expect(statesOf(kv)).toEqual(['ok', 'ok', 'ok']);
  const scrubs = await machine.until(kv.scrubJournals({ bytesPerSecond: 1e9 }));
  expect(scrubs.map(({ outcome }) => outcome)).toEqual(['damaged', 'whole', 'whole']);
});

test.each<[string, (machine: Machine) => void]>([
  ['is lost', (machine) => machine.loseCatalog()],
  ['lacks their changes', (machine) => machine.file.rollbackTo(1)],
])('a start reads old log files if the database %s', async (_, harm) => {
  const machine = await crashedWithOldDamage();
  harm(machine);
  const kv = await machine.open();
  expect(await keysOf(kv)).toHaveLength(commits);
  expect(statesOf(kv)[0]).toBe('lagging');
});
