import { expect, test } from 'vitest';
import { remedyByHand } from '../../../../test/support/advice.ts';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { type TimedSite, withTimedSite } from '../../../../test/support/timed-site.ts';
import { silentLog } from '../../../base/observe/log.ts';
import { dayMs } from '../../../base/units.ts';
import { withIssues } from '../../../contracts/admin/causes.ts';
import type { Observations } from '../../../contracts/admin/early-warnings.ts';
import { allDuties } from '../../maintenance/duties.ts';
import { GrowthRecorder, readGrowth } from '../../maintenance/growth.ts';
import { SlowWatch } from '../../maintenance/slow-watch.ts';
import { earlyWarnings, type WarningSources } from './early-warnings.ts';

const nothing: Observations = { slow: [], diskErrors: [] };

/** The warnings of node1, if each volume has this much free space. */
async function warningsOf({ storage, disks }: TimedSite, volume: object, others: Record<string, Observations> = {}) {
  const volumes = disks.map(({ id }, at) => ({
    id,
    name: `v${at}`,
    path: '/disk',
    state: 'active',
    freeBytes: 1e12,
    ...volume,
  }));
  const reports = new Map(Object.entries(others).map(([node, observed]) => [node, { observed }]));
  const own = { cluster: { name: 'node1' }, observations: () => nothing };
  const early = await earlyWarnings(storage, { volumes: volumes as WarningSources['volumes'], own, reports });
  return withIssues({ ...early, volumes }, early.issues);
}

/** Each day, writes an object of 100 kB under the key that `keyOn` returns, and collects garbage. */
async function live(site: TimedSite, days: number, keyOn: (day: number) => string): Promise<void> {
  const { storage, store, clock } = site;
  // Every call is a new process, which has only the history in the catalog.
  const recorder = new GrowthRecorder(storage, allDuties);
  for (let day = 0; day <= days; day++) {
    if (day > 0) {
      await clock.sleep(dayMs);
      await store.put('data', keyOn(day), { body: bodyOf(storage.context.random.bytes(100_000)), headers: noHeaders });
    }
    await storage.collector.collect();
    await recorder.round(new AbortController().signal);
  }
}

const noHeaders = { metadata: {} };

test('the forecast follows the growth of the last week, without garbage', () =>
  withTimedSite({ disks: [6] }, async (site) => {
    const daysLeft = async (volume: object) =>
      ((await warningsOf(site, volume)).forecast?.firstFull?.inMs ?? 0) / dayMs;
    await site.store.createBucket('data');
    expect((await warningsOf(site, {})).forecast).toBeUndefined();

    await live(site, 3, (day) => `key-${day}`);
    // Each of the six volumes gets half of the blocks.
    expect(await daysLeft({ freeBytes: 1_000_000 })).toBeCloseTo(20, 0);
    expect(await daysLeft({ freeBytes: 1_000_000, device: 'shared' })).toBeCloseTo(20 / 6, 1);
    const ample = await warningsOf(site, { freeBytes: 1_000_000 });
    expect([ample.warnings, Math.round((ample.forecast?.bytesPerDay ?? 0) / 10_000)]).toEqual([[], 30]);
    expect((await warningsOf(site, { freeBytes: 480_000 })).warnings).toEqual([
      expect.stringMatching(/volume v\d is full within 10 days/),
    ]);

    const filling = () => warningsOf(site, { freeBytes: 480_000 });
    await remedyByHand('volume.filling', filling, () => live(site, 7, () => 'key-1'));
    expect(await warningsOf(site, { freeBytes: 480_000 })).toMatchObject({
      warnings: [],
      forecast: { bytesPerDay: 0, firstFull: undefined },
    });
  }));

test.each([
  { down: 2, bytesPerDay: expect.closeTo(300_000, -4) },
  { down: 5, bytesPerDay: undefined },
])('growth is recorded only while each copyset has a volume that answers ($down of 6 down)', ({ down, bytesPerDay }) =>
  withTimedSite({ disks: [6] }, async (site) => {
    const setOffline = (isOffline: boolean) => {
      for (const { registered } of site.disks.slice(0, down)) registered.isOffline = isOffline;
    };
    await site.store.createBucket('data');
    const recorder = new GrowthRecorder(site.storage, allDuties);
    for (const key of ['first', 'second', 'third']) {
      setOffline(false);
      await site.store.put('data', key, {
        body: bodyOf(site.storage.context.random.bytes(100_000)),
        headers: noHeaders,
      });
      await site.clock.sleep(dayMs);
      setOffline(true);
      await site.storage.collector.collect();
      await recorder.round(new AbortController().signal);
    }
    expect((await warningsOf(site, {})).forecast?.bytesPerDay).toEqual(bytesPerDay);
  }),
);

test.each([
  { down: 5, returns: 'before the measurement is recorded' },
  { down: 6, returns: 'afterwards' },
])('data is no growth when its volumes return ($down of 6, $returns)', ({ down, returns }) =>
  withTimedSite({ disks: [6] }, async ({ store, storage, disks, clock }) => {
    const setOffline = (isOffline: boolean) => {
      for (const { registered } of disks.slice(0, down)) registered.isOffline = isOffline;
    };
    await store.createBucket('data');
    for (let at = 0; at < 10; at++)
      await store.put('data', `${at}`, { body: bodyOf(storage.context.random.bytes(100_000)), headers: noHeaders });
    const recorder = new GrowthRecorder(storage, allDuties);
    for (const isDown of [true, false, false]) {
      await clock.sleep(dayMs);
      setOffline(isDown);
      await storage.collector.collect();
      if (returns !== 'afterwards') setOffline(false);
      await recorder.round(new AbortController().signal);
    }
    expect([...((await readGrowth(storage.repair.kv))?.bytesPerMs.values() ?? [])]).toEqual([0]);
  }),
);

test('what several nodes have observed is one warning, and a slow node stands for its disks', () =>
  withTimedSite({ disks: [1, 1, 1, 1] }, async (site) => {
    const timing = { operation: 'read', bytes: 65_536, ms: 412, peersMs: 2.04, forMs: 900_000 } as const;
    const node = { ...timing, node: 'node4' };
    const disks = [1, 3].map((at) => ({ ...timing, volume: site.disks[at]?.id, node: `node${at + 1}` }));
    const others = { node2: { ...nothing, slow: [node] }, node3: { ...nothing, slow: [node, ...disks] } };
    expect((await warningsOf(site, {}, others)).warnings).toEqual([
      'Node node4 has been slow for 15 minutes: a read of 64 KiB takes 410 ms, and 2 ms on other nodes (measured by ' +
        'node2, node3). Check its network, its CPU load and its disks.',
      expect.stringMatching(/^Volume v1 has been slow .* `copyset volume drain v1`/),
    ]);
  }));

test('a slow node is reported until it has been repaired', () =>
  withTimedSite({ disks: [3, 3, 3] }, async (site) => {
    const watch = new SlowWatch({ storage: site.storage, log: silentLog, warnAfterMs: 120_000 });
    const writeWhileThirdNodeTakes = async (ms: number) => {
      for (const disk of site.disks.slice(6)) disk.durationMs = () => ms;
      for (let minute = 0; minute < 5; minute++) {
        await Promise.all([site.clock.sleep(60_000), ...Array.from({ length: 15 }, () => site.write())]);
        watch.round();
      }
    };
    await writeWhileThirdNodeTakes(200);
    const status = () => warningsOf(site, {}, { node2: { ...nothing, slow: watch.slow } });
    const { about } = await remedyByHand('node.slow', status, () => writeWhileThirdNodeTakes(1));
    expect(about).toEqual({ node: 'node3' });
  }));
