/** Encodes the keys of each kind of catalog record, and each kind of frame of the node protocol. */

import { endedTokensKey } from '../../../../src/api/console/ended-tokens.ts';
import { hex } from '../../../../src/base/bytes.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import type { BlockName } from '../../../../src/contracts/storage/block-name.ts';
import type { BucketId, UploadId, VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { catalogCopyKey } from '../../../../src/features/backup/catalog-copy/copy-record.ts';
import { repositoryKey } from '../../../../src/features/backup/repository-record.ts';
import { backupRunKey, storeRestoreKey } from '../../../../src/features/backup/service/run-records.ts';
import { checkpointPassKey } from '../../../../src/features/checkpoints/records.ts';
import { memberKey } from '../../../../src/features/edge/site/member-records.ts';
import { eventQueueKey } from '../../../../src/features/events/queue-record.ts';
import { verificationKey } from '../../../../src/features/sites/admin/verify/record.ts';
import {
  greetersKey,
  groupChangeKey,
  groupPositionKey,
  siteListenerKey,
} from '../../../../src/features/sites/group/records.ts';
import { copyKey, retryKey, targetProgressKey } from '../../../../src/features/targets/records.ts';
import { accessKeyKey } from '../../../../src/store/catalog/access-keys.ts';
import { keyOf, type RecordKind } from '../../../../src/store/catalog/codec.ts';
import { keptOf, tallyKey } from '../../../../src/store/catalog/kept.ts';
import { jobPositionKey, logCursorKey } from '../../../../src/store/catalog/positions.ts';
import { appLockKey, lockLedgerKey } from '../../../../src/store/catalog/records/app-lock.ts';
import {
  additionKey,
  attachmentKey,
  edgeKey,
  edgeReportKey,
  targetKey,
  targetRunKey,
} from '../../../../src/store/catalog/records/attachment.ts';
import { bucketKey } from '../../../../src/store/catalog/records/bucket.ts';
import { bucketChangesKey } from '../../../../src/store/catalog/records/bucket-changes.ts';
import { bucketCountKey } from '../../../../src/store/catalog/records/bucket-count.ts';
import { logBatchKey, logHeadKey } from '../../../../src/store/catalog/records/bucket-log.ts';
import { contentCountKey } from '../../../../src/store/catalog/records/content-count.ts';
import { damageKey } from '../../../../src/store/catalog/records/damage.ts';
import { dataKeyKey } from '../../../../src/store/catalog/records/data-key.ts';
import { dateKey } from '../../../../src/store/catalog/records/date.ts';
import { eventKey } from '../../../../src/store/catalog/records/event.ts';
import { groupKey } from '../../../../src/store/catalog/records/group.ts';
import { growthKey } from '../../../../src/store/catalog/records/growth.ts';
import {
  claimKey,
  missingMarkKey,
  newestMarkKey,
  withheldKey,
  writerMarkKey,
} from '../../../../src/store/catalog/records/history-mark.ts';
import { epochKey, layoutKey } from '../../../../src/store/catalog/records/layout-entry.ts';
import {
  barrierKey,
  lockKeys,
  maintenanceKey,
  memberChangesKey,
  nodeKeys,
  settingsKey,
} from '../../../../src/store/catalog/records/lease.ts';
import { lifecyclePassKey } from '../../../../src/store/catalog/records/lifecycle.ts';
import { moveKey } from '../../../../src/store/catalog/records/move.ts';
import { quotaNoteKey } from '../../../../src/store/catalog/records/quota-count.ts';
import { quotaShareKeys } from '../../../../src/store/catalog/records/quota-share.ts';
import { slicesKey } from '../../../../src/store/catalog/records/slices.ts';
import { stampBoundKey } from '../../../../src/store/catalog/records/stamp-bound.ts';
import { storeKey } from '../../../../src/store/catalog/records/store-entry.ts';
import { trashKey } from '../../../../src/store/catalog/records/trash.ts';
import { tombstoneKey, versionKey } from '../../../../src/store/catalog/records/version.ts';
import { volumeKey } from '../../../../src/store/catalog/records/volume-entry.ts';
import { volumePositionKey } from '../../../../src/store/catalog/records/volume-position.ts';
import { repairKey } from '../../../../src/store/catalog/repair-queue.ts';
import { linkKey, linkReportKey } from '../../../../src/store/catalog/replicated.ts';
import { finishedUploadKey, partKey, uploadKey } from '../../../../src/store/catalog/uploads.ts';
import { usedKeysKey } from '../../../../src/store/catalog/used-keys.ts';
import { encodeCallFields, encodeFrame, errorFrame, frameKinds } from '../../../../src/store/rpc/frames.ts';

const id = '0123456789abcdef';
const [bucket, volume, upload] = [id as BucketId, id as VolumeId, id as UploadId];
const digest = new Uint8Array(16).fill(7);
const block = { name: `1e${'ab'.repeat(32)}` as BlockName, classId: 258 };
const version = { key: 'café', stamp: 2 ** 50, site: 258 };

/** A new kind of record does not compile until it is here. */
const keys: Readonly<Record<RecordKind, readonly Uint8Array[]>> = {
  lease: [
    lockKeys.lease,
    lockKeys.heartbeat,
    nodeKeys('a').lease,
    nodeKeys('a').heartbeat,
    maintenanceKey('a'),
    settingsKey,
    barrierKey,
    memberChangesKey,
  ],
  bucket: [bucketKey('a')],
  bucketChanges: [bucketChangesKey],
  backupRun: [backupRunKey('drill'), storeRestoreKey],
  repair: [repairKey(block)],
  epoch: [epochKey(258)],
  finished: [finishedUploadKey(upload)],
  growth: [growthKey],
  group: [groupKey, attachmentKey(id), groupChangeKey(id, 2), groupPositionKey, siteListenerKey('a'), greetersKey(2)],
  accessKey: [accessKeyKey('A')],
  bucketLog: [logBatchKey(bucket, 258)],
  cursor: [logCursorKey],
  layout: [layoutKey(258)],
  move: [moveKey(bucket)],
  tombstone: [tombstoneKey(bucket, version)],
  object: [versionKey(bucket, version)],
  part: [partKey(upload, 258)],
  quota: [0, 1].flatMap((page) => quotaShareKeys(bucket, page).slice(-1)),
  stampBound: [stampBoundKey(258)],
  store: [storeKey],
  trash: [trashKey(block)],
  upload: [uploadKey(bucket, 'a', upload)],
  volume: [volumeKey(volume)],
  volumePosition: [volumePositionKey(volume)],
  jobPosition: [jobPositionKey('move', bucket), quotaNoteKey(bucket, 1, 2)],
  dataKey: [dataKeyKey],
  bucketCount: [bucketCountKey(15)],
  damage: [damageKey],
  catalogCopy: [catalogCopyKey(volume)],
  usedKeys: [usedKeysKey],
  date: [dateKey],
  slices: [slicesKey],
  event: [eventKey({ webhook: 'a', team: 'b' }, 258, digest)],
  eventQueue: [eventQueueKey('a')],
  edge: [edgeKey(id), edgeReportKey(id), memberKey(id, 'a'), additionKey],
  history: [newestMarkKey, writerMarkKey(id), missingMarkKey(id), claimKey(id), withheldKey(volume)],
  site: [keyOf('site')],
  lifecyclePass: [lifecyclePassKey(bucket)],
  logHead: [logHeadKey(bucket)],
  link: [linkKey(bucket, 'a')],
  linkReport: [linkReportKey(bucket, { from: 'a', to: 'b' })],
  checkpointPass: [checkpointPassKey(bucket)],
  contentCount: [contentCountKey(bucket, digest)],
  repository: [repositoryKey('s3://a')],
  endedTokens: [endedTokensKey(digest)],
  undo: [keptOf(bucket, 'a').from, tallyKey(bucket)],
  verification: [verificationKey(bucket, 'a')],
  target: [targetKey('a'), targetRunKey(id), targetProgressKey(id), copyKey(id, 'a'), retryKey(id, 'a')],
  appLock: [appLockKey(bucket, 'a')],
  lockLedger: [lockLedgerKey],
};

const call = encodeCallFields({ isBlockTransfer: true, requestBytes: 300, operation: 'volume.put', queue: id, via: 2 });

function frameOf(kind: number): Uint8Array {
  if (kind === frameKinds.error) return Buffer.concat(encodeFrame(errorFrame(258, new CopysetError('busy', 'Wait'))));
  return Buffer.concat(
    encodeFrame({ kind, id: 258, ...(kind === frameKinds.call && { fields: call, body: [digest] }) }),
  );
}

/** The lines of bytes.txt. */
export const fixedBytes = [
  ...Object.entries(keys).flatMap(([kind, list]) => list.map((key) => `key ${kind} ${hex(key)}`)),
  ...Object.entries(frameKinds).map(([name, kind]) => `frame ${name} ${hex(frameOf(kind))}`),
];
