/**
 * The planner's predictions against the code that ships: blocks in files, on disks slowed down by known delays. The
 * delays are long, so that the noise of the machine hardly counts.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import { parseExposition } from '../../../planner/exposition.ts';
import { latencyOf } from '../../../planner/load.ts';
import { delaysFrom, latenciesFrom } from '../../../planner/measurements.ts';
import { median } from '../../../planner/model/math.ts';
import { planFor } from '../../../planner/plan.ts';
import { questionFrom } from '../../../planner/question.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { FaultSchedule } from '../../../src/base/fault-schedule.ts';
import { MetricRegistry } from '../../../src/base/observe/metrics/registry.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { nameBlock, partitionOf } from '../../../src/contracts/storage/block-name.ts';
import { withKvFaults } from '../../../src/store/kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { copysetOfPartition } from '../../../src/store/layout/layout.ts';
import { setVolumeState } from '../../../src/store/replica/change-volumes.ts';
import { movePartitions } from '../../../src/store/replica/move-partitions.ts';
import { meteredKv, volumeMeter } from '../../../src/store/runtime/metered.ts';
import { withVolumeFaults } from '../../../src/store/volume/faults/faulty-volume.ts';
import { bodyOf } from '../../support/bodies.ts';
import { newFileVolume } from '../../support/file-volumes.ts';
import { type MemoryStorage, startMemoryStorage } from '../../support/memory-storage.ts';

const disks = 6;
const copies = 3;
const diskBytes = 100e6;
const objectBytes = 8 * 1024;
const maxError = 0.2;

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-predict-'));
});

afterEach(async () => {
  await rm(folder, { recursive: true });
});

/** Puts take 160 to 300 ms, reads 80 to 150 ms, commits 50 to 100 ms. */
function slowParts() {
  const registry = new MetricRegistry();
  const slow = (operation: string, minDelayMs: number, maxDelayMs: number) => ({
    schedule: new FaultSchedule({ seed: 1, rates: { [`${operation}:delay`]: 1 }, minDelayMs, maxDelayMs }),
    clock: systemClock,
  });
  const [puts, reads, commits] = [slow('put', 160, 300), slow('read', 80, 150), slow('commit', 50, 100)];
  const measured = volumeMeter(registry, systemClock);
  return {
    registry,
    commits: commits.schedule,
    kv: meteredKv(withKvFaults(new MemoryKv({ random: seededRandom(1) }), commits), registry, systemClock),
    openVolume: async (id: Parameters<typeof newFileVolume>[1]) => {
      const volume = await newFileVolume(join(folder, id), id);
      return measured(withVolumeFaults(withVolumeFaults(volume, puts), reads));
    },
  };
}

/** A machine that stops for seconds may spoil one try. */
test('latencies and repair time', { retry: 2 }, async () => {
  const { registry, commits, ...deps } = slowParts();
  const storage = await startMemoryStorage({ volumes: disks, stragglerMs: 250, ...deps });
  const volumes = storage.registry.answering();
  onTestFinished(async () => void (await Promise.all(volumes.map((volume) => volume.close()))));
  await storage.store.createBucket('measured', {});

  const objects = objectsInPartition(0, 120);
  const putSec = await timesOf(objects, (object) => put(storage, object));
  const getSec = await timesOf(objects, async ({ key }) => {
    const { buffers } = await storage.store.get('measured', key);
    for await (const buffer of buffers) buffer.release();
  });
  const before = parseExposition(registry.print());
  const latency = latencyOf(questionOf({ data: 1e6 }).sites[0].values, copies, delaysFrom(before));
  expectClose('PUT', latency.putSec, median(putSec));
  expectClose('GET', latency.getSec, median(getSec));

  const [lost] = copysetOfPartition(await storage.repair.layouts.refresh(copies), 0);
  if (lost === undefined) throw new Error('the partition has no volumes');
  await setVolumeState(storage.kv, lost, { state: 'lost', reason: 'a test' });
  storage.registry.delete(lost);
  commits.pause(); // commits for empty partitions would take as long as the blocks
  const repairedMs: number[] = [];
  await movePartitions(storage.repair, async () => void repairedMs.push(performance.now()));
  const measuredSec = (Math.max(...repairedMs) - Math.min(...repairedMs)) / 1000 / repairedMs.length;
  const latencies = latenciesFrom(parseExposition(registry.print()), before);
  const { failures } = planFor(questionOf({ data: 1e6, ...latencies, detection: '0s', 'repair-share': '100%' }));
  const { bytes = 0, seconds = 0 } = failures.find(({ level }) => level === 'disk')?.repair ?? {};
  expectClose('repair of a block', (seconds * objectBytes) / bytes, measuredSec);
});

test('fill level of the fullest disk', async () => {
  const storage = await startMemoryStorage({ volumes: disks });
  await storage.store.createBucket('measured', {});
  const objects = randomObjects(3_000);
  await timesOf(objects, (object) => put(storage, object));
  const usages = await Promise.all(storage.registry.answering().map((volume) => volume.usage()));
  const used = usages.map(({ liveBytes }) => liveBytes);
  expectClose(
    'fill level',
    planFor(questionOf({ data: objects.length * objectBytes })).fill.today,
    Math.max(...used) / diskBytes,
  );
});

function expectClose(what: string, predicted: number | undefined, measured: number): void {
  expect(predicted, what).toBeGreaterThan((1 - maxError) * measured);
  expect(predicted, what).toBeLessThan((1 + maxError) * measured);
}

/** For one server with the disks of these tests. */
function questionOf({ data, ...others }: { readonly data: number } & Record<string, unknown>) {
  const hardware = { copies, servers: 1, 'disks-per-server': disks, disk: `${diskBytes}B` };
  const load = { growth: '0B/day', 'object-size': `${objectBytes}B` };
  return questionFrom([[{ data: `${data}B`, ...hardware, ...load, ...others }, 'given']]);
}

type TestObject = { readonly key: string; readonly bytes: Uint8Array };

function randomObjects(count: number): TestObject[] {
  const random = seededRandom(count);
  return Array.from({ length: count }, (_, key) => ({ key: String(key), bytes: random.bytes(objectBytes) }));
}

/** Stores of a usual size have hundreds of blocks in each partition; repair works on one partition after another. */
function objectsInPartition(partition: number, count: number): TestObject[] {
  const objects: TestObject[] = [];
  for (let key = 0; objects.length < count; key++) {
    const bytes = Buffer.alloc(objectBytes);
    bytes.writeUInt32LE(key);
    if (partitionOf(nameBlock([bytes])) === partition) objects.push({ key: String(key), bytes });
  }
  return objects;
}

function put({ store }: MemoryStorage, { key, bytes }: TestObject) {
  return store.put('measured', key, { headers: { metadata: {} }, body: bodyOf(bytes) });
}

/** In seconds; ten requests at a time, so that disks and processor are idle most of the time. */
async function timesOf<T>(items: readonly T[], request: (item: T) => Promise<unknown>): Promise<number[]> {
  const waiting = items.values();
  const times: number[] = [];
  const client = async () => {
    for (const item of waiting) {
      const startedMs = performance.now();
      await request(item);
      times.push((performance.now() - startedMs) / 1000);
    }
  };
  await Promise.all(Array.from({ length: 10 }, client));
  return times;
}
