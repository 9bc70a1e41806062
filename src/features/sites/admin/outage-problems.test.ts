import { expect, test } from 'vitest';
import type { GroupStatus } from '../../../contracts/admin/group-service.ts';
import type { BucketReplicationStatus } from '../../../contracts/admin/replication-status.ts';
import { judgeOutages } from './outage-problems.ts';

function codesAtEast(hold: BucketReplicationStatus['hold']): string[] {
  const sites = [
    { name: 'east', state: 'this-site' },
    { name: 'west', state: 'connected' },
  ];
  const group = { self: 'east', home: 'east', sites } as unknown as GroupStatus;
  const common = { sites: ['east', 'west'], links: [], epoch: 1, readsLatest: false, issues: [] };
  const replication = [
    { ...common, bucket: 'models', home: 'west', formerHome: 'east', failsOverAutomatically: true },
    { ...common, bucket: 'runs', home: 'east', hold, failsOverAutomatically: false },
  ];
  return judgeOutages({ group, replication, attachments: [] }).issues.map(({ code }) => code);
}

test('a restored site advises no failback while another of its buckets still needs a failover', () => {
  expect(codesAtEast('restored')).toEqual([]);
  expect(codesAtEast(undefined)).toEqual(['site.failed_over']);
});

test('a site that is down after a failover gets the code of the buckets that it leaves unprotected', () => {
  const sites = [
    { name: 'east', state: 'unreachable' },
    { name: 'west', state: 'this-site' },
  ];
  const group = { self: 'west', home: 'east', sites } as unknown as GroupStatus;
  const roles = { home: 'west', sites: ['east', 'west'], standby: { site: 'east', state: 'behind' } } as const;
  const rest = { links: [], epoch: 2, readsLatest: false, failsOverAutomatically: true, issues: [] };
  const { issues } = judgeOutages({ group, replication: [{ bucket: 'runs', ...roles, ...rest }], attachments: [] });
  expect(issues.map(({ code }) => code)).toEqual(['replication.standby_not_ready']);
});
