/**
 * The records with which processes share a catalog: leases, their heartbeats, and two keys that all nodes watch. They
 * have one prefix, so that a node reads all of them in one call, and so that a migration can leave them behind.
 */
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import type { ProcessId, VolumeId } from '../../../contracts/storage/ids.ts';
import {
  defineRecord,
  flagField,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  uintField,
} from '../codec.ts';

const leaseFields = {
  /**
   * The fencing token, which increases with every new holder. Invariant: a holder never changes `token`, `process` or
   * `number` when it rewrites its record.
   */
  token: required(1, uintField),
  process: required(2, idField<ProcessId>()),
  /** The address at which the holder serves the S3 API, or the command that it runs. Only operators read it. */
  endpoint: required(3, textField),
  /** True if the holder has stopped or was expelled, so that the next holder need not wait. */
  isReleased: optional(4, flagField),
  /** Only in the catalog's lock: the catalog to which this one was moved. This one must no longer be used. */
  movedTo: optional(5, textField),
  /** Only for nodes: a number from 0 to 255. Invariant: no other node of the site has the same number. */
  number: optional(6, uintField),
  /** Only for nodes: the id of the latest barrier that the node has passed. */
  passed: optional(7, uintField),
};

export type LeaseRecord = RecordOf<typeof leaseFields>;

export const leaseCodec = defineRecord('lease', 2, leaseFields);

const heartbeatFields = {
  /** Increases with every heartbeat of a lease. The other fields are only for nodes. */
  count: required(1, uintField),
  /** The revision of the latest change of settings that the node has applied. */
  seen: optional(2, uintField),
  /** The host and port at which other nodes reach the node. */
  address: optional(3, textField),
  /** The node's data directory. */
  directory: optional(4, textField),
  /** The volumes that the node has open, or had open when its lease ended. */
  volumes: optional(5, listField(idField<VolumeId>())),
  /** The nodes with a lease that this node cannot reach. */
  unreachable: optional(6, listField(textField)),
  /** The release of Copyset that the node runs. */
  version: optional(7, textField),
  /** Identifies the root key that the node was started with, without revealing it. */
  rootKeyId: optional(8, textField),
  /** The URL of the node's S3 API, once it listens. */
  endpoint: optional(9, textField),
  /** The zone and the rack in the node's configuration. */
  zone: optional(11, textField),
  rack: optional(12, textField),
  /** The highest format level that the node supports. */
  formatLevel: optional(13, uintField),
  /** The URLs at which a load balancer reaches the node's S3 API and its health checks, and the node's weight. */
  backendEndpoint: optional(14, textField),
  backendMetrics: optional(15, textField),
  backendWeight: optional(16, uintField),
  /** The name under which schedulers know the node's machine. */
  machine: optional(17, textField),
  /** Whether the node collects the garbage of the slices that are assigned to it. A starting node does not. */
  collectsSlices: optional(24, flagField),
  /** Whether the node is checking its volumes, and those that have failed; see cluster/volume-reports.ts. */
  checksVolumes: optional(27, flagField),
  failingVolumes: optional(28, listField(idField<VolumeId>())),
  /** Whether the node has measured its volumes, and none of them is nearly full. */
  hasSpace: optional(29, flagField),
  /** The time on the sender's system clock. */
  wallMs: optional(30, uintField),
  /** Whether the node has found its clock far from those of the others. */
  hasWrongClock: optional(31, flagField),
  /** Whether one of the node's volumes is so full that garbage should be collected more often. */
  isLowOnSpace: optional(36, flagField),
};

export type Heartbeat = RecordOf<typeof heartbeatFields>;
export const heartbeatCodec = defineRecord('heartbeat', 1, heartbeatFields);

export type LeaseKeys = { readonly lease: Uint8Array; readonly heartbeat: Uint8Array };

const tags = {
  lockHeartbeat: 0,
  nodeLease: 1,
  nodeHeartbeat: 2,
  settings: 3,
  barrier: 4,
  maintenance: 5,
  members: 6,
  bucketDeletion: 7,
} as const;

/** The lock is held briefly by a node that starts, and for the whole of a migration. */
export const lockKeys: LeaseKeys = {
  lease: keyOf('lease'),
  heartbeat: keyOf('lease', Uint8Array.of(tags.lockHeartbeat)),
};

export function nodeKeys(name: string): LeaseKeys {
  return {
    lease: keyOf('lease', Uint8Array.of(tags.nodeLease), utf8(name)),
    heartbeat: keyOf('lease', Uint8Array.of(tags.nodeHeartbeat), utf8(name)),
  };
}

/** This key exists while an operator keeps the site from giving up the node. */
export function maintenanceKey(name: string): Uint8Array {
  return keyOf('lease', Uint8Array.of(tags.maintenance), utf8(name));
}

/** The name of the node whose record of this kind has the key; undefined for all other keys. */
export function nodeOfKey(key: Uint8Array, kind: 'nodeLease' | 'nodeHeartbeat' | 'maintenance'): string | undefined {
  return key[1] === tags[kind] ? fromUtf8(key.subarray(2)) : undefined;
}

/** Every commit that changes a record which nodes keep in memory also writes this key. */
export const settingsKey = keyOf('lease', Uint8Array.of(tags.settings));

/** Every commit that deletes a bucket also writes this key. */
export const bucketDeletionKey = keyOf('lease', Uint8Array.of(tags.bucketDeletion));

/** The garbage collector writes this key to learn when all writes that are running now have ended. */
export const barrierKey = keyOf('lease', Uint8Array.of(tags.barrier));

/** The key of the record in member-changes.ts. It describes one etcd cluster, so it must not be migrated either. */
export const memberChangesKey = keyOf('lease', Uint8Array.of(tags.members));

export const allLeaseRecords = rangeOf('lease');
