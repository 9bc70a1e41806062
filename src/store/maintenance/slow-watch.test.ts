import { expect, test } from 'vitest';
import { type TimedDisk, type TimedSite, withTimedSite } from '../../../test/support/timed-site.ts';
import { silentLog } from '../../base/observe/log.ts';
import { SlowWatch } from './slow-watch.ts';

function slowDown(disks: readonly TimedDisk[], ms: number): void {
  for (const disk of disks) disk.durationMs = () => ms;
}

/** Returns a function that writes for some minutes, and resolves with what is reported then. */
function watch({ storage, clock, write }: TimedSite) {
  const slowWatch = new SlowWatch({ storage, log: silentLog, warnAfterMs: 600_000 });
  return async (minutes: number) => {
    for (let minute = 0; minute < minutes; minute++) {
      await Promise.all([clock.sleep(60_000), ...Array.from({ length: 15 }, () => write().then(() => undefined))]);
      slowWatch.round();
    }
    return slowWatch.slow;
  };
}

test('a disk is reported when it has been slow for ten minutes, and until it recovers', () =>
  withTimedSite({ disks: [3] }, async (site) => {
    const [run, [disk]] = [watch(site), site.disks as [TimedDisk]];
    slowDown([disk], 200);
    expect(await run(9)).toEqual([]);
    expect(await run(3)).toMatchObject([{ volume: disk.id, operation: 'write', ms: 200, peersMs: 1 }]);
    slowDown([disk], 1);
    expect(await run(1)).toEqual([]);
  }));

test('a disk that keeps up in between is not reported', () =>
  withTimedSite({ disks: [3] }, async (site) => {
    const run = watch(site);
    for (const ms of [200, 1, 200]) {
      slowDown(site.disks.slice(0, 1), ms);
      expect(await run(7)).toEqual([]);
    }
  }));

test('a disk that is only read, and that reads avoid, is reported too', () =>
  withTimedSite({ disks: [3] }, async (site) => {
    const slowWatch = new SlowWatch({ storage: site.storage, log: silentLog, warnAfterMs: 600_000 });
    const blocks = await site.writeMany(10);
    slowDown(site.disks.slice(0, 1), 200);
    for (let minute = 0; minute < 30; minute++) {
      for (const block of blocks) await Promise.all([site.read(block), site.clock.sleep(6_000)]);
      slowWatch.round();
    }
    expect(slowWatch.slow).toMatchObject([{ volume: site.disks[0]?.id, operation: 'read', ms: 200 }]);
  }));

test.each([
  { name: 'all disks are slow, as on a busy machine', ms: [200, 150, 240] },
  { name: 'the slowest disk is still fast', ms: [25, 1, 1] },
  { name: 'the slow disk is of another kind', ms: [200, 1, 1], kind: 'archive' },
])('nothing is reported if $name', ({ ms, kind }) =>
  withTimedSite({ disks: [3], kindOf: (_, disk) => (disk === 0 ? kind : undefined) }, async (site) => {
    for (const [at, disk] of site.disks.entries()) slowDown([disk], ms[at] ?? 0);
    expect(await watch(site)(15)).toEqual([]);
  }),
);

test('a slow network is not blamed on the other nodes', () =>
  withTimedSite({ disks: [1, 1, 1] }, async (site) => {
    slowDown(site.disks.slice(1), 100);
    expect(await watch(site)(15)).toEqual([]);
  }));

test('a node is reported if all its disks are slow, but not for one of them', () =>
  withTimedSite({ disks: [3, 3, 3] }, async (site) => {
    const run = watch(site);
    slowDown(site.disks.slice(8), 200);
    expect(await run(15)).toMatchObject([{ volume: site.disks[8]?.id, node: 'node3' }]);
    slowDown(site.disks.slice(6), 200);
    expect(await run(15)).toContainEqual(expect.objectContaining({ volume: undefined, node: 'node3' }));
  }));
