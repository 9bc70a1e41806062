/**
 * The records of links. A link replicates one bucket from a source site to a reading site; see
 * features/sites/link/link.ts. features/sites/roles/link-invariants.ts asserts the invariants of these records.
 */
import type { BucketId } from '../../../contracts/storage/ids.ts';
import { bytesField, enumField, flagField, idField, recordField, textField, uintField } from '../codec/fields.ts';
import { idKey, keyOf, rangeOf, terminator, textKey } from '../codec/keys.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { logPositionField } from './log-position.ts';

const scanFields = {
  /**
   * features/sites/link/scan.ts explains the phases. Invariant: a scan goes through `check`, `add`, `remove`,
   * `tombstones` and `replay` in this order, and skips none. A new scan can replace it at any time.
   */
  phase: required(1, enumField(['check', 'add', 'remove', 'replay', 'tombstones'])),
  /** The catalog key of the last version or tombstone that this phase has finished. */
  after: optional(2, bytesField),
  /** This position in the source's log covers everything that the scan has seen. The replay ends there. */
  seen: required(3, logPositionField),
  /** The next two fields estimate what the phase `add` still has to compare. */
  leftVersions: required(4, uintField),
  leftBytes: required(5, uintField),
  /** The copy began empty, and was never complete. Such a scan may follow the log before the replay, up to `seen`. */
  isFirst: optional(6, flagField),
  /** The copy was empty when this very scan began, so it has missed no removal. */
  wasEmpty: optional(8, flagField),
  /** The phase `check` has counted the source's versions up to this catalog key. */
  countedTo: optional(7, bytesField),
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
  /**
   * The position in the source's log up to which changes are applied. During a scan, changes before this position may
   * still be missing. A link without a position begins a scan. Invariant: the position never moves back, unless a new
   * scan begins.
   */
  applied: optional(2, logPositionField),
  /**
   * How many changes of the batch after `applied` are applied, too. A batch can need several commits. Invariant: the
   * number is 0 if the link has no position, and until the replay of a scan that is not the first.
   */
  appliedOfNext: required(3, uintField),
  /**
   * The end of that batch, while `appliedOfNext` is above 0. A source that was restored to the position `applied`
   * writes another batch after it, and only this position reveals that.
   */
  endOfNext: optional(6, logPositionField),
  /** The running scan. Invariant: a link that scans has a position. */
  scan: optional(4, recordField(defineRecord('scan', 1, scanFields))),
  /** The token that the record had before the last scan began. It tells one scan from another. */
  lastScan: optional(7, textField),
  /** This site has compared its quota with the home's as a standby. The log brings all later changes. */
  hasComparedQuota: optional(8, flagField),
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
  /**
   * The name and the number of the reading site. The number is 0 in a report that a new home has made for a reader
   * before their first contact. Invariant: the name is the reader in the record's key.
   */
  site: required(1, textField),
  siteNumber: required(2, uintField),
  /** The reader's position in the source's log. The source keeps the batches after it. */
  applied: optional(3, logPositionField),
  /**
   * The reader has all changes up to this revision of the source's catalog, so the source may drop older tombstones.
   * The reader's own report always has 0. Invariant: the revision is 0 while `isScanning` is set.
   */
  revision: required(4, uintField),
  /** The reader has everything that the source committed before this time, by the source's clock. */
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
   * The floor of a writer that reads another writer's log. The reader has dropped tombstones because the source had in
   * turn read the reader's log up to this sequence number. A source that has read less was restored from an old copy.
   * Invariant: only a writer raises a floor, in its own report, and the floor never falls while the report exists.
   */
  floor: optional(12, uintField),
  /** The bytes that differences have kept off the link. The reader counts them. */
  savedBytes: optional(13, uintField),
  /** The code of what `problem` advises; see `LinkRemedy`. */
  remedy: optional(14, textField),
  /** In the source, why a standby would not take over by itself, as full sentences. */
  arbiterProblem: optional(20, textField),
  /** In the source, this is set while the reader lacks tombstones that come close to their limit in bytes. */
  holdsTombstones: optional(15, flagField),
  /** The source has dropped tombstones up to this revision. The field is removed when `revision` reaches it. */
  droppedTo: optional(16, uintField),
  /**
   * The source stores the last watermark that the reader has sent back. It proves that the reader still followed the
   * source at that time.
   */
  confirmedMs: optional(17, uintField),
  /**
   * At `misdatedAtMs`, the source found the reader's next batch dated in the future. The changes up to the revision
   * `misdatedTo` existed by then, so the watermark cannot pass that time until the reader has them.
   */
  misdatedAtMs: optional(18, uintField),
  misdatedTo: optional(19, uintField),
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
