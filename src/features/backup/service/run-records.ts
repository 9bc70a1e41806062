/** The results of the last backup, drill and pruning, and the state of a restore of the whole store. */
import {
  defineRecord,
  flagField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../../../store/catalog/codec.ts';

const seriesFields = { id: required(1, textField), newestMs: required(2, uintField) };

const runFields = {
  /** The backups that the record is about. */
  url: required(1, textField),
  /** When the record was created. A first run is overdue relative to this time. */
  sinceMs: required(2, uintField),
  /** When the last run ended, and when the last good one began. */
  endedAtMs: optional(3, uintField),
  goodAtMs: optional(4, uintField),
  /** Why the last run failed. */
  error: optional(5, textField),
  /** The number of versions that the last run could not read, and the names of a few of them. */
  unreadable: optional(6, uintField),
  examples: optional(7, textField),
  /** The number of good runs. It selects the part of the data that the next drill reads. */
  goodRuns: optional(8, uintField),
  /** The date that had certainly come when the last good run began. It replaces a `goodAtMs` in the future. */
  goodEarlierMs: optional(9, uintField),
  /** Only in the record of backups: the keys that the snapshots need, as backup/needed-keys.ts names them. */
  neededKeys: optional(10, listField(textField)),
  /** The commands that `error` recommends. They come from `details.commands` of the error. */
  commands: optional(11, listField(textField)),
  /** How long the last run took, even if it failed. */
  tookMs: optional(12, uintField),
  /** Only in the record of backups: the field of the same name in the last snapshot. */
  partialBuckets: optional(13, listField(textField)),
  /**
   * Only in the record of backups: the newest series that are not the store's, with the dates of their last snapshots.
   */
  otherSeries: optional(14, listField(recordField(defineRecord('series', 1, seriesFields)))),
  /** Only in the record of drills: the snapshots in which a check or a restore has found damage, oldest first. */
  damagedSnapshots: optional(15, listField(textField)),
};

export type RunKind = 'backup' | 'drill' | 'prune';
export type BackupRun = RecordOf<typeof runFields>;
export const backupRunCodec = defineRecord('backup run', 1, runFields);

export function backupRunKey(kind: RunKind): Uint8Array {
  return keyOf('backupRun', textKey(kind));
}

const restoreFields = {
  url: required(1, textField),
  snapshot: required(2, textField),
  isFinished: optional(3, flagField),
};

export type StoreRestore = RecordOf<typeof restoreFields>;
export const storeRestoreCodec = defineRecord('restore', 1, restoreFields);
export const storeRestoreKey = Uint8Array.from(keyOf('backupRun', textKey('restore')));
