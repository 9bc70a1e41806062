/**
 * The definitions of the targets and edges that are attached to a site.
 *
 * - A *target* is a foreign store to which features/targets copies a bucket.
 * - An *edge* is a cache of some buckets, which features/edge serves. docs/design/edges.md explains it.
 * - An *attachment* is the copy of either definition that every site of a group has. features/sites moves it to another
 *   site in a failover; see docs/design/failover.md.
 *
 * The store itself only encrypts the secrets of edges again when its data key changes.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import type { BucketId } from '../../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  enumField,
  flagField,
  idField,
  idKey,
  keyOf,
  listField,
  optional,
  type RecordOf,
  rangeOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../codec.ts';
import type { BucketRecord } from './bucket.ts';

const targetFields = {
  /** A target gets a new id whenever it moves to another site. */
  id: required(1, idField<string>()),
  name: required(2, textField),
  bucket: required(3, textField),
  bucketId: required(4, idField<BucketId>()),
  prefix: required(5, textField),
  /** A directory or a URL. It names the file with the credentials, and contains no secret. */
  url: required(6, textField),
  deletes: required(7, flagField),
  overwrites: required(8, flagField),
  /** How many scans operators have asked for. */
  scans: required(9, uintField),
  bytesPerSecond: optional(10, uintField),
  /** The next two fields are set once the target has moved. The list has only the latest ids. */
  firstId: optional(11, idField<string>()),
  formerIds: optional(12, listField(idField<string>())),
  /** What the copies of encrypted objects are. Without this field they are plain text, which nobody has accepted. */
  encrypted: optional(13, enumField(['encrypted', 'plain-text'])),
};

export type TargetRecord = RecordOf<typeof targetFields>;
export const targetCodec = defineRecord('target', 1, targetFields);
export const allTargets = rangeOf('target', textKey('n'));

/** Returns the id by which all sites know the target. */
export function firstIdOf({ id, firstId = id }: TargetRecord): string {
  return firstId;
}

export function targetKey(name: string): Uint8Array {
  return keyOf('target', textKey('n'), textKey(name));
}

/** The records of one kind that describe the state of a target. features/targets/records.ts defines the kinds. */
export function stateOfTarget(id: string, kind: string, key = '') {
  return rangeOf('target', textKey('s'), idKey(id), textKey(kind), textKey(key));
}

/** The value is a random token. Every commit of a run expects its own token, so only the newest run can commit. */
export function targetRunKey(id: string): Uint8Array {
  return stateOfTarget(id, 't').from;
}

/** What features/targets does for a target that comes from another site. Both calls reject with the cause. */
export type TargetChecks = {
  /**
   * Checks that this site reaches the target's destination, and that no other target is in the way. It writes nothing.
   */
  check(target: TargetRecord, options: CallOptions): Promise<void>;
  /** Prepares the destination for the target's new id, which also shows that this site may write there. */
  prepare(target: TargetRecord, options: CallOptions): Promise<void>;
};

/** Every report of every member has an entry for each pin. */
export const maxSitePins = 32;

const pinFields = {
  bucket: required(1, textField),
  prefix: required(2, textField),
  /**
   * These members keep all blocks, and schedulers prefer them. The others keep the blocks for which they rank first.
   */
  machines: required(3, listField(textField)),
  /** Members that have joined since the command keep all blocks, too. Schedulers do not prefer them. */
  isOnAll: required(4, flagField),
};

export type SitePin = RecordOf<typeof pinFields>;

const pinsFields = {
  /** Every change draws a random revision. A counter could repeat after a failover or a restore. */
  revision: required(1, textField),
  /** The oldest pin comes first. */
  list: required(2, listField(recordField(defineRecord('pin of an edge', 1, pinFields)))),
};

export type SitePins = RecordOf<typeof pinsFields>;
export const sitePinsCodec = defineRecord('pins of an edge', 1, pinsFields);
export const noSitePins: SitePins = { revision: '', list: [] };

const grantFields = {
  /** The bucket's lasting id. It keeps the grant from applying to a later bucket of the same name. */
  id: required(1, idField<BucketId>()),
  name: required(2, textField),
};

export type BucketGrant = RecordOf<typeof grantFields>;

/** Both ids count, because a new replica learns its `firstId` only with the home's settings. */
export function isGranted(grants: readonly BucketGrant[], bucket: BucketRecord): boolean {
  return grants.some(({ id }) => id === bucket.id || id === bucket.firstId);
}

const edgeFields = {
  /** A random id. An edge that is added again under the same name gets a new one. */
  id: required(1, idField<string>()),
  name: required(2, textField),
  buckets: required(3, listField(recordField(defineRecord('grant of a bucket', 1, grantFields)))),
  /** The secret of the edge's token, encrypted with the data key. */
  encryptedSecret: required(4, bytesField),
  createdAtMs: required(5, uintField),
  /** The record of a removed edge stays for some time, so that the edge can learn that it must delete its data. */
  removedAtMs: optional(6, uintField),
  /** How often the edge has moved to another site. */
  moves: optional(7, uintField),
  pins: optional(8, recordField(sitePinsCodec)),
};

/** Every node keeps all edges of its site in memory, and reads them once a second. */
export const maxEdges = 1_000;

export type EdgeRecord = RecordOf<typeof edgeFields>;
export const edgeCodec = defineRecord('edge', 1, edgeFields);

export function edgeKey(id: string): Uint8Array {
  return keyOf('edge', textKey(`e${id}`));
}

export const allEdges = rangeOf('edge', textKey('e'));

export function edgeReportKey(id: string): Uint8Array {
  return keyOf('edge', textKey(`r${id}`));
}

/** Every addition of an edge expects and replaces this key, so that no two edges get the same name. */
export const additionKey = keyOf('edge', textKey('a'));

/**
 * Describes a target or an edge in the site's group. Each site keeps it, so that it can take over from the hosting
 * site.
 */
const attachmentFields = {
  /** The id of the edge, or the first id of the target. */
  id: required(1, idField<string>()),
  kind: required(2, enumField(['target', 'edge'])),
  /** The id of the site that copies to the target or serves the edge. Only that site changes the definition. */
  hostingSite: required(3, idField<string>()),
  /** How often the hosting site has changed. */
  moves: required(4, uintField),
  /** The time of the last change. It grows with every change, whatever the clock says. */
  changedAtMs: required(5, uintField),
  /** The name of the site to which a failback returns the target or edge. It is never the hosting site's name. */
  formerSite: optional(6, textField),
  /** The definition is in one of the next two fields. A record with neither says that it was removed. */
  target: optional(7, recordField(targetCodec)),
  edge: optional(8, recordField(edgeCodec)),
};

export type AttachmentRecord = RecordOf<typeof attachmentFields>;
export const attachmentCodec = defineRecord('attachment', 1, attachmentFields);
export const allAttachments = rangeOf('group', textKey('a'));

export function attachmentKey(id: string): Uint8Array {
  return keyOf('group', textKey('a'), idKey(id));
}
