/** The records of links. A link replicates one bucket from its home to one replica; see site/link/link.ts. */
import { encodeBlockName } from '../../base/block-name.ts';
import type { BucketId } from '../../base/ids.ts';
import {
  blockNameField,
  bytesField,
  enumField,
  flagField,
  idField,
  recordField,
  textField,
  uintField,
} from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, textKey, uint16Key } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { logPositionField } from './log-position.ts';
import { versionKeyParts, versionNameFields } from './version.ts';

const scanFields = {
  /** site/link/scan.ts explains the phases. */
  phase: required(1, enumField(['check', 'add', 'remove', 'replay'])),
  /** The catalog key of the last version that this phase has finished. */
  after: optional(2, bytesField),
  /** This position in the home's log covers everything that the scan has seen. The replay ends there. */
  seen: required(3, logPositionField),
  /** The next two fields estimate what the phase `add` still has to compare. */
  leftVersions: required(4, uintField),
  leftBytes: required(5, uintField),
};

export type ScanState = RecordOf<typeof scanFields>;

const rejoinFields = {
  /** Whether the next or the running scan may set versions aside and undo deletes. */
  isRunning: required(1, flagField),
  setAside: required(2, uintField),
  undoneDeletes: required(3, uintField),
};

const linkFields = {
  /** Every commit of the link expects the record and writes a new token, so two processes cannot both apply changes. */
  token: required(1, idField<string>()),
  /** The position in the home's log up to which changes are applied. Without a position, the link begins a scan. */
  applied: optional(2, logPositionField),
  /** The number of changes of the next batch that are applied, too. */
  appliedOfNext: required(3, uintField),
  scan: optional(4, recordField(defineRecord('scan', 1, scanFields))),
  /** The home has said that the replica's position is not from its history. Only a rejoin may then begin a scan. */
  isForeign: optional(6, flagField),
  /** The running or the last rejoin. */
  rejoin: optional(5, recordField(defineRecord('rejoin', 1, rejoinFields))),
};

/** How far a replica has come. The record is in the replica's catalog, and is committed together with the versions. */
export type LinkRecord = RecordOf<typeof linkFields>;
export const linkCodec = defineRecord('link', 1, linkFields);

export function linkKey(bucket: BucketId): Uint8Array {
  return keyOf('link', idKey(bucket));
}

const reportFields = {
  /** The name and the number of the replica's site. */
  site: required(1, textField),
  siteNumber: required(2, uintField),
  /** The home keeps its log after this position. */
  applied: optional(3, logPositionField),
  /** The replica has all changes up to this revision of the home's catalog. */
  revision: required(4, uintField),
  watermarkMs: optional(5, uintField),
  /** The time of the last contact, by the clock of this site. */
  contactMs: optional(6, uintField),
  /** How often the replica reports while nothing changes. */
  periodMs: required(7, uintField),
  isScanning: required(8, flagField),
  /** In the home, the next two fields count only what a scan has left. In a replica, they include the log. */
  pendingChanges: required(9, uintField),
  pendingBytes: required(10, uintField),
  problem: optional(11, textField),
};

/** The state of a link at the last contact. The home has one report for each replica, and a replica has its own. */
export type LinkReport = RecordOf<typeof reportFields>;
export const linkReportCodec = defineRecord('link report', 1, reportFields);

export function linkReportKey(bucket: BucketId, site: string): Uint8Array {
  return keyOf('linkReport', idKey(bucket), textKey(site));
}

export function linkReportsOf(bucket: BucketId): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('linkReport', idKey(bucket));
}

const stagedFields = { ...versionNameFields, name: required(4, blockNameField), classId: required(5, uintField) };

/** A block that has arrived before the rest of its version. The record protects it from garbage collection. */
export type StagedBlock = RecordOf<typeof stagedFields>;
export const stagedBlockCodec = defineRecord('staged block', 1, stagedFields);

export function stagedBlockKey(bucket: BucketId, block: StagedBlock): Uint8Array {
  return keyOf('staged', ...versionKeyParts(bucket, block), encodeBlockName(block.name), uint16Key(block.classId));
}

export const allStagedBlocks = rangeOf('staged');
