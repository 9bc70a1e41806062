import { expect, test } from 'vitest';
import { SimTime } from '../../../../test/support/sim-clock.ts';
import { systemClock as clock } from '../../../base/clock.ts';
import { JobRunner } from '../../../base/jobs/runner.ts';
import { silentLog as log } from '../../../base/observe/log.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { newId, type VolumeId } from '../../../contracts/storage/ids.ts';
import { acceptMissingMarks, addMark } from '../../catalog/history.ts';
import { acceptClaims } from '../../catalog/volume-claims.ts';
import type { Kv } from '../../kv/kv.ts';
import { MemoryKv } from '../../kv/memory/memory-kv.ts';
import { encodeMark, type MarkFile } from '../../volume/mark-file.ts';
import { MemoryVolume } from '../../volume/memory/memory-volume.ts';
import { isWithheld, VolumeClaims } from './volume-claims.ts';

function newFile(): MarkFile {
  let content: Uint8Array | undefined;
  const write = async (bytes: Uint8Array) => {
    content = bytes;
  };
  return { read: async () => content, write };
}

async function copyOf(catalog: MemoryKv): Promise<MemoryKv> {
  const copy = new MemoryKv({ random });
  await copy.restore(await catalog.snapshot());
  return copy;
}

async function leaveMark(kv: Kv, file: MarkFile | undefined): Promise<void> {
  const mark = { writer: newId<string>(random), count: 1, atMs: 1 };
  await addMark(kv, { mark, previous: undefined });
  await file?.write(encodeMark(mark), {});
}

/** A volume that a node has used once, with the catalog `real`. */
async function usedVolume({ isInEngine = true } = {}) {
  const id = newId<VolumeId>(random);
  const files = { claimFile: newFile(), markFile: newFile() };
  const use = async (kv: Kv, work?: (markFile: MarkFile | undefined) => Promise<void>) => {
    const claims = new VolumeClaims({ clock, random, log, runner: new JobRunner({ clock, log }), holder: 'node' });
    claims.start({ kv, hasJournals: false });
    try {
      await claims.admit(id, files, {});
    } catch (error) {
      if (!isWithheld(error)) throw error;
      return 'withheld';
    }
    const { markFile } = await claims.hold(new MemoryVolume({ id, clock }), files, { isInEngine });
    await work?.(markFile);
    await claims.stop();
    return 'used';
  };
  const real = new MemoryKv({ random });
  await use(real, (markFile) => leaveMark(real, markFile));
  return { real, files, use, useWithEarlierRelease: () => leaveMark(real, files.markFile) };
}

test('a copy takes no volume that a single server has used since, even after it was accepted as old', async () => {
  const { real, use, useWithEarlierRelease } = await usedVolume();
  const copy = await copyOf(real);
  await useWithEarlierRelease();
  expect(await use(copy)).toBe('withheld');
  await acceptMissingMarks(copy);
  expect(await use(copy)).toBe('withheld');
  expect(await use(real)).toBe('used');
});

test('one confirmation covers the claim and the later mark, but no later use', async () => {
  const { real, use, useWithEarlierRelease } = await usedVolume();
  const copy = await copyOf(real);
  await use(real);
  await useWithEarlierRelease();
  for (const useAgain of [useWithEarlierRelease, () => use(real), useWithEarlierRelease, () => undefined]) {
    expect(await use(copy)).toBe('withheld');
    await acceptClaims(copy, {});
    await useAgain();
  }
  expect([await use(copy), await use(copy), await use(real)]).toEqual(['used', 'used', 'withheld']);
});

test('a site keeps a volume that it has claimed after its database had lost the mark', async () => {
  const { real, use } = await usedVolume();
  await use(real, (markFile) => leaveMark(new MemoryKv({ random }), markFile));
  expect(await use(real)).toBe('used');
});

test('a copy that has had a directory does not take it again after a single server has used it', async () => {
  const { real, use, useWithEarlierRelease } = await usedVolume({ isInEngine: false });
  const copy = await copyOf(real);
  expect(await use(copy)).toBe('used');
  await useWithEarlierRelease();
  expect([await use(copy), await use(real)]).toEqual(['withheld', 'used']);
});

test('a node that has crashed takes its own directory with an old catalog', async () => {
  const { real, files, use } = await usedVolume({ isInEngine: false });
  const dump = await copyOf(real);
  let claimAtCrash: Uint8Array | undefined;
  await use(real, async (markFile) => {
    claimAtCrash = await files.claimFile.read({});
    await leaveMark(real, markFile);
  });
  await files.claimFile.write(claimAtCrash as Uint8Array, {});
  expect(await use(dump)).toBe('used');
});

test('an idle volume in an engine gets a claim every two seconds, although some timers fire late', async () => {
  const time = new SimTime();
  const exact = time.clock();
  let timers = 0;
  const timer = (ms: number, act: () => void) => exact.timer(ms + (timers++ % 7), act);
  const late: typeof clock = {
    wallMs: () => exact.wallMs(),
    monotonicMs: () => time.nowMs,
    sleep: (ms, call) => exact.sleep(ms, call),
    timer,
  };
  const runner = new JobRunner({ clock: late, log });
  const claims = new VolumeClaims({ clock: late, random, log, runner, holder: 'node' });
  claims.start({ kv: new MemoryKv({ random }), hasJournals: false });
  let written = 0;
  const files = { claimFile: { ...newFile(), write: async () => void written++ }, markFile: newFile() };
  await claims.hold(new MemoryVolume({ id: newId<VolumeId>(random), clock: late }), files, { isInEngine: true });
  await time.run(exact.sleep(61_000), 61_000, 'the claims');
  expect(written).toBe(31);
  await claims.stop();
});
