/** A snapshot is one backup. Its document names the segments that hold the catalog's records. */
import {
  bytesField,
  defineRecord,
  enumField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../store/catalog/codec.ts';

const accountFields = {
  accountId: required(1, textField),
  rootKeyId: required(2, textField),
  rootSecret: required(3, textField),
  /** The key with which the secrets of the access keys are encrypted. */
  dataKey: required(4, bytesField),
  /** These two are copied from the record of the store. */
  hashAlgorithm: optional(5, uintField),
  tokenBase: optional(6, uintField),
};

export type Account = RecordOf<typeof accountFields>;

const fields = {
  id: required(1, textField),
  /**
   * Greater than in all earlier snapshots of the series. It is also the snapshot's date, unless `laterMs` is present.
   */
  orderMs: required(2, uintField),
  storeId: required(3, textField),
  /** `store`: buckets, versions and access keys, with their blocks. `catalog`: all records, without blocks. */
  scope: required(4, enumField(['store', 'catalog'])),
  /** Applying these segments in order gives the records. They begin with those of a *base*, which has all records. */
  segments: required(5, listField(textField)),
  /** The time of that base, and the number of snapshots since. */
  baseAtMs: required(6, uintField),
  increments: required(7, uintField),
  /** The next two fields give the size of a store. */
  versions: required(8, uintField),
  bytes: required(9, uintField),
  /** The bytes that this snapshot has written to the repository. */
  addedBytes: required(10, uintField),
  /** The number of versions whose data the store could not read. */
  unreadable: required(11, uintField),
  account: optional(12, recordField(defineRecord('account', 1, accountFields))),
  /** The store's later date, if that is not `orderMs`, and its earlier date, if it doubted its clock. */
  laterMs: optional(13, uintField),
  earlierMs: optional(14, uintField),
  /** For the scope `store`: the keys that its encrypted versions need; see needed-keys.ts. */
  neededKeys: optional(15, listField(textField)),
  /** For the scope `catalog`: the database that was copied, and its revision. A recovery ranks copies by them. */
  incarnation: optional(16, textField),
  revision: optional(17, uintField),
  /** In an increment: how many of the segments belong to its base. */
  baseSegments: optional(18, uintField),
  /** The catalog keys of the first unreadable versions, which the next increment tries again. */
  unreadableKeys: optional(19, listField(bytesField)),
  /** The first replicated buckets of which the site's copy may have lacked versions. */
  partialBuckets: optional(20, listField(textField)),
  /** Only a copy of the catalog has no series; see series.ts. */
  series: optional(21, textField),
  /** The names of the buckets that the store leaves out of its backups, in order. */
  excludedBuckets: optional(22, listField(textField)),
  /** The store's retention at that time, from `printRetention`. */
  retention: optional(23, textField),
};

export type StoredSnapshot = RecordOf<typeof fields> & {
  /** The format level of a snapshot that an earlier release has made. It comes from the document's header. */
  readonly formerLevel?: number;
};
/** The snapshot has every write that was acknowledged before `atMs`. snapshot-dates.ts determines that time. */
export type Snapshot = StoredSnapshot & { readonly atMs: number };
export const snapshotCodec = defineRecord('snapshot', 2, fields);

/** The beginning of an id, as commands show it. */
export function shortId(id: string): string {
  return id.slice(0, 8);
}

export function printTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '');
}

export function describeSnapshot({ id, atMs }: Pick<Snapshot, 'id' | 'atMs'>): string {
  return `snapshot ${shortId(id)} of ${printTime(atMs)}`;
}

/** A record that has no value was deleted. */
const recordFields = { key: required(1, bytesField), value: optional(2, bytesField) };
export type ChangedRecord = RecordOf<typeof recordFields>;

export const segmentCodec = defineRecord('segment', 1, {
  records: required(1, listField(recordField(defineRecord('changed record', 1, recordFields)))),
});

/** A version that cannot be backed up or restored. */
export type Damage = {
  readonly bucket: string;
  readonly key: string;
  readonly versionId: string;
  readonly problem: string;
};

/** `done` and `total` count the bytes of versions. The total can grow. */
export type Progress = { readonly done: number; readonly total: number };
