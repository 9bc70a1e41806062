import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { addSparseBlocks } from '../../../../test/support/sparse-volume.ts';
import { systemClock } from '../../../base/clock.ts';
import { systemRandom } from '../../../base/random.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import { createFileVolume, openFileVolume } from './open-file-volume.ts';
import { segmentPath } from './paths.ts';
import { storeId } from './trial.conformance.ts';

const [blocks, blocksPerSegment] = [100_000, 5_000];
let root: string;
let nowMs = 0;
/** Every pause is due, so the number of pauses does not depend on the speed of the machine. */
const clock = { ...systemClock, monotonicMs: () => (nowMs += 10) };
const options = () => ({ disk: openOsDisk(root), storeId, clock });

beforeAll(async () => {
  root = await mkdtemp(join(tmpdir(), 'copyset-large-'));
  await createFileVolume({ ...options(), random: systemRandom });
  await addSparseBlocks(root, { blocks, blocksPerSegment, classId: 3, isOnePartition: true });
});

afterAll(() => rm(root, { recursive: true }));

/** Counts the iterations of the event loop during work that does no I/O. */
async function iterationsDuring(work: Promise<unknown>): Promise<number> {
  let iterations = 0;
  const tick = () => {
    iterations += 1;
    next = setImmediate(tick);
  };
  let next = setImmediate(tick);
  await work.finally(() => clearImmediate(next));
  return iterations;
}

test('an opening can be aborted while it sorts one partition, and then releases its lock', async () => {
  const abort = new AbortController();
  let steps = 0;
  const onOpening = (records: number) => {
    if (records === blocks && ++steps === 50) abort.abort();
  };
  await expect(openFileVolume({ ...options(), onOpening }, abort)).rejects.toMatchObject({ code: 'request.aborted' });
  await expect.poll(async () => (await openFileVolume(options())).close(), { timeout: 30_000 }).toBeUndefined();
  expect(steps).toBe(50);
});

test('scans of the index run one step at a time, and the current fingerprint needs none', async () => {
  const volume = await openFileVolume(options());
  onTestFinished(() => volume.close());
  const { contents } = volume;
  const { sequence } = contents.summary();
  expect(await iterationsDuring(contents.fingerprintAt(sequence))).toBe(0);
  const scans = Promise.all([1, 2, 3].map((back) => contents.fingerprintAt(sequence - back)));
  expect(await iterationsDuring(scans)).toBeGreaterThan((3 * blocks) / 1100);
});

test('a lost segment takes exactly its blocks out of a large index', async () => {
  const volume = await openFileVolume(options());
  onTestFinished(() => volume.close());
  await rm(join(root, segmentPath(2)));
  for (const { address } of await volume.list({ limit: 500 })) await volume.stat(address);
  const names = (await volume.list({ limit: blocks })).map(({ address }) => address.name);
  expect([volume.blocks, names.length]).toEqual([blocks - blocksPerSegment, blocks - blocksPerSegment]);
  expect(names.every((name, at) => name > (names[at - 1] ?? ''))).toBe(true);
});
