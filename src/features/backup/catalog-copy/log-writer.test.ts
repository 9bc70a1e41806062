import { expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { FaultSchedule } from '../../../base/fault-schedule.ts';
import { seededRandom } from '../../../base/random.ts';
import { keyPrefixes } from '../../../store/catalog/codec.ts';
import { withDiskFaults } from '../../../store/disk/faults/faulty-disk.ts';
import { MemoryDisk } from '../../../store/disk/memory/memory-disk.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';
import { LogFile, readFrames } from './log-file.ts';
import { type Follow, LogGate, LogWriter } from './log-writer.ts';

const rootSecret = 'the root secret';
/** Time limits expire twenty times as fast. */
const clock: Clock = { ...systemClock, timer: (ms, act) => systemClock.timer(ms / 20, act) };

async function startLog() {
  const [memory, schedule] = [new MemoryDisk(), new FaultSchedule({ seed: 1 })];
  const plain = new MemoryKv({ random: seededRandom(1) });
  const follow: Follow = async (after, onChange, call) => {
    for (let last = after; ; await systemClock.sleep(1, call))
      for (const change of await plain.changes(last, 100)) {
        await onChange(change);
        last = change.revision;
      }
  };
  const file = await LogFile.create({ disk: withDiskFaults(memory, { schedule, clock }), rootSecret }, 'snapshot', {});
  const writer = new LogWriter({ file, follow, after: 0, clock });
  const kv = Object.assign(new LogGate(), { writer }).guard(plain);
  const put = (name: string, prefix: string = keyPrefixes.object) =>
    kv.commit({ put: [{ key: utf8(prefix + name), value: utf8(name) }] });
  const namesOn = async (disk: MemoryDisk) => {
    const frames = await Array.fromAsync(readFrames({ disk, rootSecret }, file.name, {}));
    return frames.flatMap(({ changes }) => changes.flatMap(({ puts }) => puts.map(({ value }) => textOf(value))));
  };
  return {
    memory,
    schedule,
    writer,
    put,
    namesOn,
    path: `log/${file.name}`,
    [Symbol.asyncDispose]: () => writer.stop(),
  };
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString();
}

test.each([1, 2, 3])('an acknowledged commit survives a power cut, and a lease is not logged (%i)', async (seed) => {
  await using log = await startLog();
  await log.put('lease', keyPrefixes.lease);
  await Promise.all([log.put('a'), log.put('b')]);
  await log.put('c');
  expect(await log.namesOn(log.memory.powerCut(seededRandom(seed)))).toEqual(['a', 'b', 'c']);
});

test.each([
  ['write', 'full'],
  ['write', 'torn'],
  ['write', 'hang'],
  ['sync', 'error'],
] as const)('after %s:%s, commits go on, and the log has no gap', async (operation, fault) => {
  await using log = await startLog();
  log.writer.isComplete = true;
  await log.put('a');
  log.schedule.force(operation, fault);
  await log.put('b');
  expect(log.writer).toMatchObject({ isComplete: false, failure: expect.any(Error) });
  expect(await log.put('c')).toMatchObject({ committed: true });
  expect([['a'], ['a', 'b']]).toContainEqual(await log.namesOn(log.memory));
});

test('nothing after a damaged frame is read', async () => {
  await using log = await startLog();
  await log.put('a');
  const secondFrame = (await log.memory.stat(log.path))?.bytes ?? 0;
  await log.put('b');
  await log.put('c');
  log.memory.corrupt(log.path, secondFrame + 8, utf8('damage'));
  expect(await log.namesOn(log.memory)).toEqual(['a']);
});
