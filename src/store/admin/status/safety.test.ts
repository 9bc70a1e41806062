import { expect, test } from 'vitest';
import { status, volume } from '../../../../test/support/admin-data.ts';
import type { LinkStatus } from '../../../contracts/admin/replication-status.ts';
import { judgeSafety, type SafetyFacts } from './safety.ts';

const journal = { volume: 'a', path: '/a', state: 'ok', revision: 1, bytes: 1 } as const;
const healthy: SafetyFacts = {
  classes: [],
  bucketCount: 1,
  lost: { blocks: 0, objects: 0, examples: [] },
  underReplicatedBlocks: 0,
  volumes: [volume('a'), volume('b')],
  catalog: { ...status.catalog, journals: [journal, journal, journal] },
  state: 'serving',
  copies: [3],
  sharesOneDisk: false,
};
const lost = { blocks: 1, objects: 2, examples: [] };
const twoJournals = { ...status.catalog, journals: [journal, journal], survivesVolumes: 0 };
const oneOffline = [volume('a'), { ...volume('b'), state: 'gone' } as const];
const coded = (volumes: number) => ({
  classId: 0x8420,
  name: '4+2',
  erasure: '4+2',
  placement: 'any',
  buckets: ['models'],
  spaceFactor: 1.5,
  usableBytes: 0,
  survives: { volumes },
  incompleteBlocks: 0,
  summary: '',
});
const replicated = (change: Partial<LinkStatus> = {}): Partial<SafetyFacts> => {
  const link = {
    from: 'east',
    to: 'west',
    state: 'in-sync',
    watermarkMs: 1,
    pendingChanges: 0,
    pendingBytes: 0,
  } as const;
  const roles = { home: 'east', sites: ['east', 'west'], epoch: 1, readsLatest: false, failsOverAutomatically: false };
  return { copies: [1], replication: [{ bucket: 'models', ...roles, issues: [], links: [{ ...link, ...change }] }] };
};
const database = (engine: 'etcd' | 'PostgreSQL', needed: number, redundancy: 'none' | 'unknown') => ({
  database: { engine, needed, redundancy, members: [], urls: [] },
});

const membersAt = (...hosts: string[]) => {
  const member = { state: 'up', counts: true, nodes: [], isMachineUnknown: false } as const;
  const members = hosts.map((host, at) => ({ ...member, name: `m${at}`, address: `${host}:${2379 + at}` }));
  return { database: { ...database('etcd', 2, 'none').database, members } };
};

test.each<[Partial<SafetyFacts>, string, string]>([
  [{}, 'safe', 'Your data is safe: every block has 3 copies.'],
  [{ copies: [3, 2], sharesOneDisk: true }, 'exposed', 'at least 2 copies, but all volumes share one disk.'],
  [{ state: 'read-only' }, 'safe', 'but writes are rejected.'],
  [{ copies: [3, 1] }, 'exposed', 'not safe from a disk failure: some buckets have only one copy.'],
  [{ catalog: status.catalog }, 'exposed', 'not safe from a disk failure: the metadata has only one copy.'],
  [replicated(), 'exposed', 'and west has a copy of every bucket. In this site, the data has one copy.'],
  [{ ...replicated(), bucketCount: 3 }, 'exposed', 'west has a copy of 1 of 3 buckets.'],
  [replicated({ state: 'catching-up' }), 'exposed', 'west is still copying every bucket.'],
  [replicated({ state: 'unreachable' }), 'exposed', 'not safe from a disk failure: it has only one copy.'],
  [replicated({ state: 'catching-up', watermarkMs: undefined }), 'exposed', 'it has only one copy.'],
  [{ underReplicatedBlocks: 1200 }, 'degraded', 'not fully protected: 1,200 blocks wait for repair.'],
  [{ volumes: oneOffline }, 'degraded', 'volume b is offline.'],
  [{ catalog: { ...status.catalog, journals: [{ ...journal, state: 'failed' }] } }, 'degraded', 'the metadata'],
  [{ classes: [coded(2)] }, 'safe', 'every block has 3 copies or the code 4+2.'],
  [{ classes: [coded(1)], copies: [] }, 'degraded', 'blocks with the code 4+2 may lack fragments.'],
  [{ classes: [coded(-1)], lost, volumes: oneOffline }, 'lost', 'Data is unreadable, and lost unless volume b comes'],
  [{ classes: [coded(0)], catalog: twoJournals }, 'degraded', 'with the code 4+2, no disk may fail.'],
  [{ catalog: twoJournals }, 'safe', 'a disk failure stops the store'],
  [database('etcd', 1, 'none'), 'exposed', 'the latest metadata has only one copy'],
  [database('etcd', 2, 'none'), 'safe', 'but the site stops if a member of etcd fails'],
  [membersAt('127.0.0.2', '127.0.0.3'), 'exposed', 'all members of etcd share one machine'],
  [membersAt('10.0.0.1', '10.0.0.1'), 'exposed', 'all members of etcd share one machine'],
  [membersAt('10.0.0.1', '10.0.0.2'), 'safe', 'but the site stops if a member of etcd fails'],
  [database('PostgreSQL', 2, 'none'), 'exposed', 'the latest metadata has only one copy'],
  [database('PostgreSQL', 2, 'unknown'), 'safe', 'every block has 3 copies.'],
  [{ lost: undefined }, 'unknown', 'may be lost'],
  [{ lost }, 'lost', 'Data is lost: 1 block has no intact copy, which affects 2 objects.'],
  [{ lost, volumes: oneOffline }, 'lost', 'Data is lost unless volume b comes back: 2 objects have no other copy.'],
])('the summary of case %#', (change, safety, text) => {
  const judged = judgeSafety({ ...healthy, ...change });
  expect(judged).toEqual({ safety, summary: expect.stringContaining(text) as unknown });
  expect(judged.summary.length).toBeLessThanOrEqual(100);
});
