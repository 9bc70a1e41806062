import { expect, test } from 'vitest';
import type { GroupStatus } from '../../../clients/admin/group-service.ts';
import type { BucketReplicationStatus } from '../../../clients/admin/replication-status.ts';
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
