/** The records of links. A link replicates one bucket from a source site to a reading site; see site/link/link.ts. */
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
import { idKey, keyOf, rangeOf, terminator, textKey, uint16Key } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { logPositionField } from './log-position.ts';
import { versionKeyParts, versionNameFields } from './version.ts';

const scanFields = {
  /** site/link/scan.ts explains the phases. */
  phase: required(1, enumField(['check', 'add', 'remove', 'replay', 'tombstones'])),
  /** The catalog key of the last version or tombstone that this phase has finished. */
  after: optional(2, bytesField),
  /** This position in the source's log covers everything that the scan has seen. The replay ends there. */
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
  /** The position in the source's log up to which changes are applied. Without a position, the link begins a scan. */
  applied: optional(2, logPositionField),
  /** The number of changes of the next batch that are applied, too. */
  appliedOfNext: required(3, uintField),
  scan: optional(4, recordField(defineRecord('scan', 1, scanFields))),
  /** The running or the last rejoin. */
  rejoin: optional(5, recordField(defineRecord('rejoin', 1, rejoinFields))),
};

/** How far a link has come. The record is in the reader's catalog, and is committed together with the versions. */
export type LinkRecord = RecordOf<typeof linkFields>;
export const linkCodec = defineRecord('link', 1, linkFields);

export function linkKey(bucket: BucketId, source: string): Uint8Array {
  return keyOf('link', idKey(bucket), textKey(source));
}

const reportFields = {
  /** The name and the number of the reading site. */
  site: required(1, textField),
  siteNumber: required(2, uintField),
  /** The source keeps its log after this position. */
  applied: optional(3, logPositionField),
  /** The reader has all changes up to this revision of the source's catalog. */
  revision: required(4, uintField),
  watermarkMs: optional(5, uintField),
  /** The time of the last contact, by the clock of this site. */
  contactMs: optional(6, uintField),
  /** How often the reader reports while nothing changes. */
  periodMs: required(7, uintField),
  isScanning: required(8, flagField),
  /** In the source, the next two fields count only what a scan has left. In the reader, they include the log. */
  pendingChanges: required(9, uintField),
  pendingBytes: required(10, uintField),
  problem: optional(11, textField),
  /**
   * Only a writer's own report has this field. The writer has dropped tombstones because the source had read the
   * writer's log up to this sequence number. If the source has read less, it was restored from an old copy.
   */
  floor: optional(12, uintField),
};

/** The state of a link at the last contact. The source and the reader each have their own report. */
export type LinkReport = RecordOf<typeof reportFields>;
export const linkReportCodec = defineRecord('link report', 1, reportFields);

/** These values stand in for the report of a link that has not reported yet. */
export const noReport = { revision: 0, periodMs: 0, isScanning: true, pendingChanges: 0, pendingBytes: 0 };

export function linkReportKey(bucket: BucketId, { from, to }: { readonly from: string; readonly to: string }) {
  return keyOf('linkReport', idKey(bucket), textKey(from), terminator, textKey(to));
}

export function linkReportsFrom(bucket: BucketId, source: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('linkReport', idKey(bucket), textKey(source), terminator);
}

const stagedFields = {
  ...versionNameFields,
  name: required(4, blockNameField),
  classId: required(5, uintField),
  /** The site from which the block was fetched. Each link deletes only its own records. */
  source: required(6, textField),
};

/** A block that has arrived before the rest of its version. The record protects it from garbage collection. */
export type StagedBlock = RecordOf<typeof stagedFields>;
export const stagedBlockCodec = defineRecord('staged block', 1, stagedFields);

export function stagedBlockKey(bucket: BucketId, block: StagedBlock): Uint8Array {
  const version = versionKeyParts(bucket, block).slice(1);
  const content = [encodeBlockName(block.name), uint16Key(block.classId)];
  return keyOf('staged', idKey(bucket), textKey(block.source), terminator, ...version, ...content);
}

export function stagedBlocksFrom(bucket: BucketId, source: string): { from: Uint8Array; to: Uint8Array } {
  return rangeOf('staged', idKey(bucket), textKey(source), terminator);
}

export const allStagedBlocks = rangeOf('staged');
