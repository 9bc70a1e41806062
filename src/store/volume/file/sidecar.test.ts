/** The sidecar of the current segment is written in the background. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import type { DiskFile } from '../../disk/disk.ts';
import { retiredPath, segmentPath, sidecarPath } from './paths.ts';
import { blockOf, readable, Trial } from './trial.conformance.ts';

const [one, two, three] = [blockOf(1), blockOf(2), blockOf(3)];

/** Calls `onOpen` with each file of this path, before the volume gets it. */
function intercept(trial: Trial, wanted: string, onOpen: (file: DiskFile) => Promise<void> | void): void {
  const { disk } = trial;
  trial.disk = {
    ...disk,
    open: async (path, mode, options) => {
      const file = await disk.open(path, mode, options);
      if (path === wanted) await onOpen(file);
      return file;
    },
  };
}

/** A volume whose segments hold two blocks. Its first sidecar waits for `finish`. */
async function withSlowSidecar() {
  const trial = await Trial.create({ segmentBytes: 3000, checkpointBytes: 1 });
  const [started, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let opens = 0;
  intercept(trial, sidecarPath(1), async () => {
    started.resolve();
    if (++opens === 1) await finished.promise;
  });
  const volume = await trial.open();
  await volume.put(one);
  await started.promise;
  return { trial, volume, finish: finished.resolve };
}

async function isPending(work: Promise<unknown>): Promise<boolean> {
  const manyIterations = async () => {
    for (let iteration = 0; iteration < 50; iteration++) await nextIteration();
    return true;
  };
  return await Promise.race([work.then(() => false), manyIterations()]);
}

describe('a slow sidecar', () => {
  test('does not delay the next block, which a start finds although it is not listed', async () => {
    const { trial, volume, finish } = await withSlowSidecar();
    const putting = volume.put(two);
    expect(await isPending(putting)).toBe(false);
    finish();
    await expect.poll(async () => (await trial.files())['00000001.idx']).toBeGreaterThan(0);
    trial.kill();
    expect(await readable(await trial.open(), [one, two])).toEqual([0, 1]);
  });

  test('is complete before its segment ends', async () => {
    const { volume, finish } = await withSlowSidecar();
    await volume.put(two);
    const putting = volume.put(three);
    expect(await isPending(putting)).toBe(true);
    finish();
    expect(await putting).toBe('stored');
  });

  test('is complete before the volume is closed', async () => {
    const { volume, finish } = await withSlowSidecar();
    const closing = volume.close();
    expect(await isPending(closing)).toBe(true);
    finish();
    await closing;
  });

  test('is complete before a deleted segment is forgotten', async () => {
    const { trial, volume, finish } = await withSlowSidecar();
    await trial.memory.remove(segmentPath(1));
    const asking = volume.stat(one.address);
    expect(await isPending(asking)).toBe(true);
    finish();
    expect(await asking).toBeUndefined();
  });
});

/** Node 26 ends the process if it finds a file that was not closed. */
test.each([sidecarPath(1), retiredPath])('%s is closed if it cannot be written', async (path) => {
  const trial = await Trial.create({ checkpointBytes: 1 });
  const files: DiskFile[] = [];
  intercept(trial, path, (file) => {
    files.push(file);
    trial.schedule.force('write', 'error');
  });
  const volume = await trial.open();
  if (path === retiredPath) trial.schedule.force('sync', 'error');
  await Promise.allSettled([volume.put(one)]);
  await volume.close();
  await expect(files[0]?.size()).rejects.toMatchObject({ code: 'closed' });
});
