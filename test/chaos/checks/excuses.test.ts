/** Each test shows a request that a limit covers, and its nearest neighbors that it does not. */
import { expect, test } from 'vitest';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { FailoverStep } from '../../../src/contracts/admin/failover-service.ts';
import type { BucketReplicationStatus, TakeOver } from '../../../src/contracts/admin/replication-status.ts';
import { now } from '../timeline.ts';
import { trueTimeOf, wasClockWrong } from './clocks.ts';
import { excuseMove, excuseRemoval, excuseReturns, excuseSiteRestore, noteRoles } from './excuses.ts';
import { History, type Request } from './history.ts';
import { findExcuse } from './judge.ts';
import { accessKeys, type Effect, type Excuse } from './limits.ts';

const sites = ['east', 'west', 'north'];
const command = { startedMs: 300, code: 0, site: 'west' };
const laterMs = () => now() + 60_000;

function createScene() {
  const history = new History();
  const plan = { buckets: [{ name: 'runs', sites }] };
  return {
    history,
    deployment: { hosts: [], sites: sites.map((name) => ({ name })), plan },
    add: (excuses: Excuse[]) => history.excuses.push(...excuses),
    covers: (
      effect: Effect,
      site: string,
      atMs: number,
      more: Partial<Request> = {},
      readAt = site,
      readMs = now(),
    ) => {
      const request = { bucket: 'runs', key: 'a/1', site, calledMs: atMs, returnedMs: atMs, ...more };
      return findExcuse(history, effect, request, { site: readAt, asOfMs: readMs, returnedMs: readMs }) !== undefined;
    },
    /** The limits whose excuses end if the site has this status. */
    endedBy: (site: string, status: StoreStatus) =>
      history.excuses.filter(({ until }) => until?.site === site && until.isOver(status)).map(({ limit }) => limit),
    makeWriters: (watermarkMs: number) => {
      const view = viewWith(watermarkMs, { writers: sites });
      history.multiPrimary.add('runs');
      for (const site of sites) history.roles.set(`runs ${site}`, { view, atMs: 0, sinceMs: 0 });
    },
  };
}

/** East is the home, and its links with west have this watermark. */
function viewWith(watermarkMs: number, changes: Partial<BucketReplicationStatus> = {}): BucketReplicationStatus {
  const link = { from: 'east', to: 'west', state: 'in-sync', watermarkMs, pendingChanges: 0, pendingBytes: 0 } as const;
  const links = changes.writers ? [link, { ...link, from: 'west', to: 'east' }] : [link];
  const settings = { readsLatest: false, failsOverAutomatically: false, issues: [] };
  return { bucket: 'runs', home: 'east', sites, epoch: 0, links, ...settings, ...changes };
}

function statusWith(...given: Parameters<typeof viewWith>): StoreStatus {
  return { replication: [viewWith(...given)] } as Partial<StoreStatus> as StoreStatus;
}

function failover(changes: Partial<TakeOver> = {}): FailoverStep {
  const move = { from: 'east', to: 'west', kind: 'forced' } as const;
  const loss = { isLossless: false, watermarkMs: 100, pendingChanges: 0, pendingBytes: 0, silentSites: [] };
  return {
    ...move,
    what: 'bucket',
    name: 'runs',
    result: 'done',
    takeOver: { ...move, ...loss, bucket: 'runs', ...changes },
  };
}

test('a forced failover sets aside what follows its watermark, in each site until it has heard of that', () => {
  const scene = createScene();
  expect(excuseMove(scene, failover({ isLossless: true }), command, statusWith(100))).toEqual([]);
  scene.add(excuseMove(scene, failover(), command, statusWith(100)));
  expect([99, 100, laterMs()].map((atMs) => scene.covers('set-aside writes', 'east', atMs))).toEqual([
    false,
    true,
    true,
  ]);
  expect(scene.covers('lost writes', 'east', 100)).toBe(false);
  expect(['west', 'east'].map((at) => scene.covers('stale reads', 'west', laterMs(), {}, at))).toEqual([false, true]);
  expect(scene.endedBy('north', statusWith(100))).toEqual([]);
  expect(scene.endedBy('north', statusWith(100, { home: 'west', epoch: 1 }))).toEqual([
    'forced failover',
    'unaware of a failover',
  ]);
});

test('a forced failover keeps the ordinary writes of the writers that have answered', () => {
  const scene = createScene();
  scene.makeWriters(100);
  scene.add(excuseMove(scene, failover({ silentSites: ['north'] }), command, statusWith(100)));
  expect(sites.map((site) => scene.covers('set-aside writes', site, 200, { isOrdinary: true }))).toEqual([
    true,
    false,
    true,
  ]);
  expect(scene.covers('set-aside writes', 'west', 200)).toBe(true);
});

test('an automatic failover excuses only the claims of the sites that have not heard of it', () => {
  const scene = createScene();
  noteRoles(scene, 'west', statusWith(100));
  noteRoles(scene, 'west', statusWith(100, { home: 'west', epoch: 1 }));
  expect([100, now()].map((atMs) => scene.covers('stale claims', 'west', atMs, {}, 'east'))).toEqual([false, true]);
  expect(scene.covers('stale claims', 'west', now())).toBe(false);
  expect(scene.covers('stale reads', 'west', now(), {}, 'east')).toBe(false);
  expect([0, 1].map((epoch) => scene.endedBy('east', statusWith(100, { epoch })))).toEqual([[], ['replaced home']]);
});

const restore = { copiedMs: 110, before: statusWith(100), after: statusWith(200), mayBeCutOff: false };

test.each([false, true])('a restored home loses only what it had not passed on (may be cut off: %s)', (mayBeCutOff) => {
  const scene = createScene();
  scene.add(excuseSiteRestore(scene, { ...restore, site: 'east', mayBeCutOff }));
  expect([199, 200, laterMs()].map((atMs) => scene.covers('lost writes', 'east', atMs))).toEqual([false, true, false]);
  expect([109, 110].map((atMs) => scene.covers('stale reads', 'east', atMs))).toEqual([false, mayBeCutOff]);
  expect(scene.covers('two histories', 'east', laterMs())).toBe(mayBeCutOff);
  expect(scene.endedBy('east', statusWith(100, { hold: 'restored' })).includes('unaware of a restore')).toBe(
    mayBeCutOff,
  );
  expect(sites.map((site) => scene.covers('lost writes', site, 110, { bucket: accessKeys }))).toEqual([
    mayBeCutOff,
    false,
    false,
  ]);
});

test('a restored replica only misses what its copy lacks, until it has caught up', () => {
  const scene = createScene();
  scene.add(excuseSiteRestore(scene, { ...restore, site: 'west' }));
  expect([99, 100].map((atMs) => scene.covers('stale reads', 'west', atMs))).toEqual([false, true]);
  expect(scene.covers('stale reads', 'west', 100, {}, 'east')).toBe(false);
  expect(scene.covers('lost writes', 'west', 300)).toBe(false);
  expect([200, laterMs()].map((atMs) => scene.endedBy('west', statusWith(atMs)))).toEqual([[], ['restored replica']]);
});

test.each(['east', 'west'])('the restored writer %s excuses no other writer', (site) => {
  const scene = createScene();
  scene.makeWriters(100);
  const [before, after] = [100, 200].map((atMs) => statusWith(atMs, { writers: sites }));
  scene.add(excuseSiteRestore(scene, { ...restore, site, before, after }));
  expect(sites.filter((each) => scene.covers('lost writes', each, 200, { isOrdinary: true }))).toEqual([site]);
});

test('a removed site is excused from its watermarks on, and as a writer only until it has heard of that', () => {
  const scene = createScene();
  scene.makeWriters(100);
  scene.add(excuseRemoval(scene, 'west', command));
  expect([99, 100].map((atMs) => scene.covers('stale reads', 'east', atMs, {}, 'west'))).toEqual([false, true]);
  expect([99, 100].map((atMs) => scene.covers('set-aside writes', 'west', atMs))).toEqual([false, true]);
  expect(scene.covers('stale reads', 'east', 100)).toBe(false);
  expect(sites.filter((site) => scene.covers('lost writes', site, 100, { bucket: accessKeys }))).toEqual(['west']);
  expect(scene.endedBy('west', { ...statusWith(100), dropped: [{ bucket: 'runs', home: 'east' }] })).toEqual([
    'dropped writer',
  ]);
  expect(scene.endedBy('west', statusWith(laterMs()))).toEqual(['dropped copy']);
});

test('an undo brings back only earlier deletes below its prefix, and only once it runs', () => {
  const [line, effect] = ['copyset undo s3://runs/a/ --since 1h', 'undone deletes'] as const;
  const scene = createScene();
  expect(excuseReturns(scene, `${line} --dry-run`, command)).toEqual([]);
  expect(excuseReturns(scene, line, { ...command, code: 2 })).toEqual([]);
  scene.add(excuseReturns(scene, line, command));
  expect([100, laterMs()].map((atMs) => scene.covers(effect, 'east', atMs))).toEqual([true, false]);
  expect(scene.covers(effect, 'east', 100, { key: 'b/1' })).toBe(false);
  expect(scene.covers(effect, 'east', 100, {}, 'east', 299)).toBe(false);
});

test('an undo brings back no delete that had arrived before its time', () => {
  const line = 'copyset undo s3://runs/a/ --since 20s';
  const scene = createScene();
  noteRoles(scene, 'west', statusWith(100));
  const startedMs = Math.round(laterMs());
  scene.add(excuseReturns(scene, line, { ...command, startedMs }));
  expect([99, 100].map((atMs) => scene.covers('undone deletes', 'east', atMs, {}, 'east', Infinity))).toEqual([
    false,
    true,
  ]);
  expect(excuseReturns(scene, line, { ...command, code: 'interrupted' })).toMatchObject([{ until: { site: 'west' } }]);
});

test.each([
  [21e5, 1e6, 400],
  [0, -1e6, 400],
  [0, 1e6, 100],
])(
  'a clock that was wrong from %d by %d ms lets an undo reach only the deletes that it has dated',
  (atMs, aheadMs, fromMs) => {
    const scene = createScene();
    const clockSettings = [{ atMs, aheadMs }];
    Object.assign(scene.deployment, { hosts: [{ clockSettings }] });
    const copy = { bucket: 'runs', site: 'west' };
    scene.history.arrivals.push({ ...copy, atMs: 5e5, completeMs: 100 }, { ...copy, atMs: 15e5, completeMs: 400 });
    const line = `copyset undo s3://runs --since ${new Date(2e6).toISOString()}`;
    expect(excuseReturns(scene, line, command)).toMatchObject([{ fromMs }]);
  },
);

test('a removed site loses only the revocations that the others lack, or have forgotten', () => {
  const scene = createScene();
  for (const site of ['east', 'north'])
    for (const atMs of [10_000, 30_000, 50_000, 70_000])
      scene.history.contacts.push({ site, atMs, peers: atMs < 70_000 ? ['west'] : [] });
  const covered = () =>
    [1_000, 21_000, 23_000].map((atMs) => scene.covers('lost writes', 'west', atMs, { bucket: accessKeys }));
  scene.add(excuseRemoval(scene, 'west', command));
  expect(covered()).toEqual([false, false, true]);
  expect(scene.history.excuses.at(-1)?.until?.site).toBe('west');
  scene.add(excuseSiteRestore(scene, { ...restore, site: 'east', copiedMs: 40_000 }));
  expect(covered()).toEqual([false, true, true]);
});

test.each([1e6, -1e6])('a clock that was wrong by %d ms changes only the times that it has shown', (aheadMs) => {
  const hosts = [
    {
      clockSettings: [
        { atMs: 100_000, aheadMs },
        { atMs: 200_000, aheadMs: 0 },
      ],
    },
  ];
  expect([50_000, 150_000 + aheadMs, 250_000].map((shownMs) => trueTimeOf(hosts, shownMs, 0))).toEqual([
    50_000, 150_000, 250_000,
  ]);
  expect([200_000, 210_000].map((sinceMs) => wasClockWrong(hosts, sinceMs))).toEqual([true, false]);
});

test.each([34, 35])('tokens may fall only after a move of the home with clocks 35 minutes apart (%d)', (minutes) => {
  const scene = createScene();
  Object.assign(scene.deployment, { hosts: [{ clockSettings: [{ atMs: 0, aheadMs: minutes * 60_000 }] }] });
  noteRoles(scene, 'west', statusWith(100));
  expect(scene.covers('lower tokens', 'east', 100)).toBe(false);
  noteRoles(scene, 'west', statusWith(100, { home: 'west' }));
  expect([100, laterMs()].map((atMs) => scene.covers('lower tokens', 'east', atMs))).toEqual([minutes === 35, false]);
});
