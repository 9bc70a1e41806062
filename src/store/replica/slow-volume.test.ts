import { describe, expect, test } from 'vitest';
import { type TimedDisk, type TimedSite, withTimedSite } from '../../../test/support/timed-site.ts';
import { KiB, MiB } from '../../base/units.ts';
import type { BlockLocation } from './block-store.ts';
import { maxPatienceMs } from './core/busy-links.ts';
import { repairBlock } from './repair-block.ts';

function slowDown(disks: readonly TimedDisk[], ms: number): void {
  for (const disk of disks) disk.durationMs = () => ms;
}

function readsOf(disks: readonly TimedDisk[]): number {
  return disks.reduce((sum, { schedule }) => sum + (schedule.calls.get('read') ?? 0), 0);
}

/** Reads the blocks one after the other, and returns the durations. */
async function readAll(site: TimedSite, blocks: readonly BlockLocation[], pauseMs = 0): Promise<number[]> {
  const durationsMs: number[] = [];
  for (const block of blocks) {
    durationsMs.push(await site.read(block));
    await site.clock.sleep(pauseMs);
  }
  return durationsMs;
}

/** The number of reads that go to these disks while the blocks are read. */
async function countReads(site: TimedSite, disks: readonly TimedDisk[], blocks: readonly BlockLocation[]) {
  const before = readsOf(disks);
  await readAll(site, blocks);
  return readsOf(disks) - before;
}

describe('reads', () => {
  test('prefer the local disk, avoid it while it is slow, and return to it', () =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      const local = site.disks.slice(0, 1);
      const blocks = await site.writeMany(100);
      expect(await countReads(site, local, blocks)).toBe(100);

      slowDown(local, 300);
      const durationsMs = await readAll(site, blocks, 3_000);
      expect(Math.max(...durationsMs)).toBeLessThan(30);
      expect(durationsMs.filter((ms) => ms > 2).length).toBeLessThan(15);

      slowDown(local, 1);
      await readAll(site, blocks, 1_000);
      expect(await countReads(site, local, blocks)).toBe(100);
    }));

  test('never wait for a disk that was slow from the start, once another one is known', () =>
    withTimedSite({ disks: [3] }, async (site) => {
      const blocks = await site.writeMany(100);
      slowDown(site.disks.slice(0, 1), 400);
      await readAll(site, blocks.slice(0, 5));
      expect(Math.max(...(await readAll(site, blocks, 5_000)))).toBeLessThan(30);
    }));

  test('learn from a few disks that their node is slow, and that it has recovered', () =>
    withTimedSite({ disks: [0, 14, 14, 14] }, async (site) => {
      const blocks = await site.writeMany(300);
      await readAll(site, blocks);
      const slow = site.disks.filter(({ node }) => node === 'node2');
      slowDown(slow, 300);
      expect(await countReads(site, slow, blocks)).toBeLessThanOrEqual(4);

      slowDown(slow, 2);
      await readAll(site, blocks, 500);
      expect(await countReads(site, slow, blocks)).toBeGreaterThan(50);
    }));

  test('keep using the other disks of a node that has one slow disk', () =>
    withTimedSite({ disks: [0, 4, 4, 4] }, async (site) => {
      const blocks = await site.writeMany(300);
      await readAll(site, blocks);
      slowDown(site.disks.slice(0, 1), 300);
      expect(await countReads(site, site.disks.slice(1, 4), blocks)).toBeGreaterThan(50);
    }));

  test('of large blocks are not hedged because of small ones, and do not make a disk look slow for those', () =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      const [small, large] = [await site.writeMany(50, KiB), await site.writeMany(3, MiB)];
      let msPerMiB = 110;
      for (const disk of site.disks) disk.durationMs = (bytes) => 1 + (msPerMiB * bytes) / MiB;
      await readAll(site, [...large, ...small]);
      msPerMiB = 100;
      for (const block of large) {
        expect(await countReads(site, site.disks, [block])).toBe(1);
        expect(await countReads(site, site.disks.slice(0, 1), small)).toBe(50);
      }
    }));

  test('of large blocks are spread over local disks, and are not hedged while all of those are busy', () =>
    withTimedSite({ disks: [3] }, async (site) => {
      const blocks = await site.writeMany(9, MiB);
      slowDown(site.disks, 900);
      await Promise.all(blocks.map((block) => site.read(block)));
      expect(site.disks.map((disk) => readsOf([disk]))).toEqual([3, 3, 3]);
    }));

  test('of large blocks still avoid a disk that hangs while the others are busy', () =>
    withTimedSite({ disks: [3] }, async (site) => {
      const blocks = await site.writeMany(9, MiB);
      slowDown(site.disks, 900);
      slowDown(site.disks.slice(0, 1), 60_000);
      expect(Math.max(...(await Promise.all(blocks.map((block) => site.read(block)))))).toBeLessThan(4_000);
    }));

  test('try a disk again whose last read failed, even if nothing is written', () =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      const local = site.disks.slice(0, 1);
      const blocks = await site.writeMany(20);
      local[0]?.schedule.force('read', 'error');
      expect(await countReads(site, local, blocks)).toBe(1);
      await site.clock.sleep(10_000);
      expect(await countReads(site, local, blocks)).toBe(20);
    }));

  test('leave at most one read running on a disk that hangs', () =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      const blocks = await site.writeMany(20);
      await readAll(site, blocks);
      slowDown(site.disks.slice(0, 1), 3_600_000);
      await Promise.all(blocks.map(site.read));
      await readAll(site, blocks, 1_000);
      expect(site.disks[0]?.registered.speed.running.size).toBeLessThanOrEqual(1);
      await site.clock.sleep(31_000);
      expect(site.disks[0]?.registered.speed.running.size).toBe(0);
    }));
});

test('a repair reads each existing copy only once', () =>
  withTimedSite({ disks: [1, 1, 1] }, async (site) => {
    site.disks[0]?.schedule.force('put', 'error');
    const { block } = await site.write();
    const { written } = await repairBlock(site.storage.repair, block, { verify: true });
    expect([written, readsOf(site.disks)]).toEqual([[site.disks[0]?.id], 2]);
  }));

test('a copy of an object does not wait for a volume that is known to hang', () =>
  withTimedSite({ disks: [1, 1, 1] }, async (site) => {
    const { block } = await site.write();
    const keep = () => site.storage.context.blocks.keep(block, block);
    expect(await keep()).toBeDefined();
    slowDown(site.disks.slice(2), 3_600_000);
    await site.write();
    site.disks[2]?.schedule.force('stat', 'hang');
    const startedMs = site.clock.monotonicMs();
    expect([await keep(), site.clock.monotonicMs() - startedMs]).toEqual([undefined, 0]);
  }));

describe('when the links between nodes are the limit', () => {
  /** Each disk handles one call at a time, as if it were behind a link that needs this long for a block. */
  function queueCalls({ clock }: TimedSite, disk: TimedDisk | undefined, ms: number): void {
    let freeAtMs = 0;
    if (disk === undefined) throw new Error('the site has no such disk');
    disk.durationMs = () => {
      freeAtMs = Math.max(freeAtMs, clock.monotonicMs()) + ms;
      return freeAtMs - clock.monotonicMs();
    };
  }

  const writeAtOnce = (site: TimedSite, count: number) =>
    Promise.all(Array.from({ length: count }, () => site.write(MiB)));

  test('large reads are not hedged, even if the links were idle until now', () =>
    withTimedSite({ disks: [0, 1, 1, 1] }, async (site) => {
      const blocks = await site.writeMany(18, MiB);
      await readAll(site, blocks);
      for (const disk of site.disks) queueCalls(site, disk, 700);
      const before = readsOf(site.disks);
      await Promise.all(blocks.map(site.read));
      expect(readsOf(site.disks) - before).toBe(blocks.length);
    }));

  test('a large read from the only slow node is still hedged soon', () =>
    withTimedSite({ disks: [0, 1, 1, 1] }, async (site) => {
      const blocks = await site.writeMany(18, MiB);
      await readAll(site, blocks);
      slowDown(site.disks.slice(0, 1), 60_000);
      expect(Math.max(...(await Promise.all(blocks.map(site.read))))).toBeLessThan(30);
    }));

  test('large writes wait for their last copy', () =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      queueCalls(site, site.disks[1], 300);
      queueCalls(site, site.disks[2], 700);
      await writeAtOnce(site, 8);
      expect(site.disks.map(({ memory }) => memory.blocks)).toEqual([8, 8, 8]);
    }));

  test.each([
    { othersMs: 2, mostMs: 260 },
    { othersMs: 2_000, mostMs: 2_000 + maxPatienceMs },
  ])('a node that hangs delays large writes once, by a limited time (others: $othersMs ms)', ({ othersMs, mostMs }) =>
    withTimedSite({ disks: [1, 1, 1] }, async (site) => {
      slowDown(site.disks.slice(1, 2), othersMs);
      slowDown(site.disks.slice(2), 3_600_000);
      for (const { ms } of await writeAtOnce(site, 8)) expect(ms).toBeLessThanOrEqual(mostMs);
      expect((await site.write(MiB)).ms).toBe(othersMs);
    }),
  );
});
