/** Answers of the admin API, for tests of the command line. */

import type {
  AccessKeyStatus,
  BucketStatus,
  JobProgress,
  StoreStatus,
  VolumeStatus,
} from '../../src/contracts/admin/contract.ts';
import { issue } from '../../src/contracts/admin/issues.ts';
import type { BlockCopies, CopyState } from '../../src/contracts/admin/object-data.ts';
import type { BucketReplicationStatus, LinkStatus } from '../../src/contracts/admin/replication-status.ts';

export const volume = (id: string): VolumeStatus => ({
  id: id.repeat(16),
  name: id,
  path: `/disks/${id}`,
  domain: `s/z/r/n/${id}`,
  weight: 1,
  state: 'active',
  isLost: false,
  blocks: 1234,
  liveBytes: 5 * 2 ** 30,
  usedBytes: 6 * 2 ** 30,
  freeBytes: 2 ** 40,
  engineCopies: 1,
  kind: 'disk',
});

export const status: StoreStatus = {
  summary: 'Your data is intact but not fully protected: volume b is offline.',
  safety: 'degraded',
  storeId: 'f'.repeat(16),
  accountId: '123456789012',
  version: '0.1.0',
  state: 'serving',
  issues: [issue('volume.offline', {}, 'volume b is gone')],
  problems: ['volume b is gone'],
  warnings: [],
  hasSingleCopy: false,
  heldLocks: 0,
  teams: [],
  objectLockBuckets: [],
  classes: [],
  cacheTiers: [],
  endpoint: 'http://127.0.0.1:9000',
  front: {
    lacksSendfile: false,
    threads: { serving: 0, wanted: 0 },
    memory: { usedBytes: 0, limitBytes: 2 ** 28 },
  },
  startedAtMs: 0,
  copies: 3,
  writeQuorum: 2,
  underReplicatedBlocks: 17,
  openUploads: { parts: 2, bytes: 2 ** 24, isAll: true },
  volumes: [volume('a'), { ...volume('b'), engineCopies: 3, state: 'gone', reason: 'its path leads nowhere' }],
  catalog: {
    revision: 9,
    incarnation: 'x',
    journals: [{ volume: 'a'.repeat(16), path: '/disks/a/journal', state: 'ok', revision: 9, bytes: 100 }],
  },
  jobs: [],
};

export const bucket: BucketStatus = {
  name: 'models',
  createdAtMs: 0,
  copies: 3,
  writeQuorum: 2,
  blockBytes: 2 ** 23,
  md5Etags: true,
  placement: 'any',
  objects: 1234,
  usedBytes: 2 ** 30,
  sizeIs: 'earlier',
};

export const progress = (change: Partial<JobProgress>): JobProgress => ({
  id: 'drain-1',
  kind: 'drain',
  volume: 'b',
  state: 'running',
  unit: 'blocks',
  done: 0,
  startedAtMs: 0,
  ...change,
});

export const draining = [
  progress({ done: 0 }),
  progress({ done: 1200, total: 4800, etaMs: 12_000 }),
  progress({ done: 1201, total: 4800, etaMs: 12_000 }),
  progress({ done: 4800, total: 4800, state: 'done' }),
];

export const copies = (...states: CopyState[]): BlockCopies => ({
  block: 'c'.repeat(66),
  digest: 'c'.repeat(64),
  holds: 'data',
  fromByte: 0,
  bytes: 100,
  placement: { rule: 'hdfs=1', copies: 2, partition: 17, spread: 'disk', repairSinceMs: 0 },
  copies: states.map((state) => {
    return { volume: 'a', path: '/disks/a', state, kind: 'disk', domain: 's/z/r/n/a', reason: 'copyset' };
  }),
});

export const accessKey: AccessKeyStatus = {
  accessKeyId: 'AKIDEXAMPLE',
  name: 'trainer',
  arn: 'arn:aws:iam::123456789012:user/trainer',
  state: 'active',
  createdAtMs: 0,
  policy: '{}',
};

export const linkNowMs = Date.parse('2026-03-02T14:02:08Z');

/** Returns a bucket that replicates from site a to site b. Without changes, it is in sync at `linkNowMs`. */
export function link(bucket: string, changes: Partial<LinkStatus>): BucketReplicationStatus {
  const inSync = { state: 'in-sync', watermarkMs: linkNowMs, pendingChanges: 0, pendingBytes: 0 } as const;
  const roles = { epoch: 0, readsLatest: false, failsOverAutomatically: false, issues: [] };
  return { ...roles, bucket, home: 'a', sites: ['a', 'b'], links: [{ from: 'a', to: 'b', ...inSync, ...changes }] };
}
