/** How each operation of the admin API (contract.ts) is called over HTTP. */
import type { AdminService } from './contract.ts';

export type OperationName = keyof AdminService;

/** `?` marks an optional field. */
export type FieldType = 'string' | 'string?' | 'strings?' | 'number?' | 'boolean?';

export type Operation = {
  /** Whether the reply is one JSON value, or a stream with one JSON value per line. */
  readonly reply: 'value' | 'stream';
  readonly input: Readonly<Record<string, FieldType>>;
};

const backupLocation = { url: 'string?', secret: 'string?' } as const;
const snapshotChoice = { snapshot: 'string?', atMs: 'number?' } as const;
const restoredObjects = { bucket: 'string?', prefix: 'string?', into: 'string?' } as const;

/** Each operation is called as `POST /v1/<name>` with its input as JSON. `status` also accepts GET. */
export const operations = {
  status: { reply: 'value', input: {} },
  addVolume: {
    reply: 'value',
    input: { path: 'string', weight: 'number?', domain: 'string?', kind: 'string?', allowUnbalanced: 'boolean?' },
  },
  setVolume: { reply: 'value', input: { volume: 'string', kind: 'string' } },
  drainVolume: { reply: 'stream', input: { volume: 'string' } },
  retireVolume: { reply: 'stream', input: { volume: 'string' } },
  replaceVolume: { reply: 'stream', input: { volume: 'string', path: 'string?' } },
  forgetVolume: { reply: 'stream', input: { volume: 'string' } },
  drainNode: { reply: 'stream', input: { node: 'string', undo: 'boolean?' } },
  replaceNode: { reply: 'stream', input: { node: 'string', by: 'string' } },
  forgetNode: { reply: 'stream', input: { node: 'string' } },
  estimateNodeChange: { reply: 'value', input: { change: 'string', node: 'string', by: 'string?', undo: 'boolean?' } },
  setMaintenance: { reply: 'value', input: { node: 'string?', isOn: 'boolean?' } },
  formatLevel: { reply: 'value', input: { enable: 'boolean?' } },
  healVolume: { reply: 'stream', input: { volume: 'string?' } },
  scrub: { reply: 'stream', input: {} },
  followJob: { reply: 'stream', input: { job: 'string' } },
  cachedObject: { reply: 'value', input: { bucket: 'string', key: 'string', action: 'string' } },
  lostObjects: { reply: 'stream', input: {} },
  listConflicts: { reply: 'stream', input: { bucket: 'string?', prefix: 'string?' } },
  objectLocations: { reply: 'stream', input: { bucket: 'string', key: 'string' } },
  verifyObject: { reply: 'stream', input: { bucket: 'string', key: 'string' } },
  createBucket: {
    reply: 'value',
    input: { bucket: 'string', copies: 'number?', writeQuorum: 'number?', blockBytes: 'number?', md5Etags: 'boolean?' },
  },
  listBuckets: { reply: 'value', input: { withoutCounting: 'boolean?' } },
  setBucket: {
    reply: 'value',
    input: { bucket: 'string', writeQuorum: 'number?', blockBytes: 'number?', md5Etags: 'boolean?' },
  },
  placeBucket: { reply: 'stream', input: { bucket: 'string', placement: 'string', copies: 'number?' } },
  setQuota: { reply: 'value', input: { bucket: 'string', bytes: 'number?' } },
  removeBucket: { reply: 'value', input: { bucket: 'string' } },
  replicateBucket: {
    reply: 'value',
    input: {
      bucket: 'string',
      sites: 'strings?',
      isMultiPrimary: 'boolean?',
      standby: 'string?',
      readsLatest: 'boolean?',
      failsOverAutomatically: 'boolean?',
      force: 'boolean?',
    },
  },
  listReplication: { reply: 'value', input: {} },
  previewTakeOver: { reply: 'value', input: { bucket: 'string' } },
  takeOverBucket: { reply: 'value', input: { bucket: 'string', force: 'boolean?' } },
  stopReplicating: { reply: 'value', input: { bucket: 'string', force: 'boolean?' } },
  rejoinBucket: { reply: 'stream', input: { bucket: 'string' } },
  createBackup: { reply: 'stream', input: { ...backupLocation, adopt: 'boolean?' } },
  listBackups: { reply: 'value', input: backupLocation },
  verifyBackup: { reply: 'stream', input: { ...snapshotChoice, percent: 'number?' } },
  pruneBackups: { reply: 'stream', input: { ...backupLocation, dryRun: 'boolean?' } },
  restoreBackup: {
    reply: 'stream',
    input: { ...backupLocation, ...snapshotChoice, ...restoredObjects, overwrite: 'boolean?', force: 'boolean?' },
  },
  createKey: { reply: 'value', input: { name: 'string', policy: 'string', parent: 'string?' } },
  listKeys: { reply: 'value', input: {} },
  setKey: { reply: 'value', input: { accessKeyId: 'string', policy: 'string?', enabled: 'boolean?' } },
  replaceRootKey: { reply: 'value', input: { secretAccessKey: 'string?' } },
  removeKey: { reply: 'value', input: { accessKeyId: 'string' } },
  inviteSite: { reply: 'value', input: { name: 'string', as: 'string?', replace: 'boolean?' } },
  joinSite: { reply: 'value', input: { invitation: 'string' } },
  listSites: { reply: 'value', input: {} },
  removeSite: { reply: 'value', input: { name: 'string' } },
  takeOverGroup: { reply: 'value', input: { force: 'boolean?', dryRun: 'boolean?' } },
  leaveGroup: { reply: 'value', input: {} },
  limitSite: { reply: 'value', input: { name: 'string', bytesPerSecond: 'number?' } },
  acceptOldCatalog: { reply: 'value', input: {} },
  verifyCatalog: { reply: 'stream', input: {} },
  rebuildCatalog: { reply: 'stream', input: {} },
} as const satisfies Record<OperationName, Operation>;
