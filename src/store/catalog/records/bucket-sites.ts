/**
 * The sites of a replicated bucket. The *roles* are the same in all sites: only the home changes them, and the other
 * sites adopt them. The remaining fields describe this site's own copy. features/sites/README.md explains the terms,
 * and features/sites/protocol/core/invariants.ts asserts the invariants before every change of the roles.
 */
import {
  defineRecord,
  enumField,
  flagField,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../codec.ts';

/** A position in a bucket log (bucket-log.ts). It is the end of a batch, or the beginning of the log. */
const positionFields = {
  /** The number of the batch that ends here. A log need not begin at 0. */
  sequence: required(1, uintField),
  /** A random id. A catalog that is restored from an old copy uses sequence numbers again, but with other nonces. */
  nonce: required(2, idField<string>()),
  /** The next three fields are running totals up to this position: all changes, removals, and bytes of versions. */
  changes: required(3, uintField),
  removals: required(4, uintField),
  bytes: required(5, uintField),
  /** The running total of the space that the batches take in the catalog. It is an estimate. */
  recordBytes: required(6, uintField),
};

export type LogPosition = RecordOf<typeof positionFields>;
export const logPositionField = recordField(defineRecord('log position', 1, positionFields));

const writerFields = {
  site: required(1, textField),
  /** A random id that is new whenever the site becomes a writer. The site begins a new log with each ticket. */
  ticket: required(2, idField<string>()),
};

const standbyFields = {
  site: required(1, textField),
  /**
   * - `behind`: writes do not wait for the standby yet, because it is catching up, or has failed and not returned.
   * - `arming`: new writes wait for the standby, but it may still lack earlier ones.
   * - `ready`: the standby has every write that was acknowledged.
   */
  state: required(2, enumField(['behind', 'arming', 'ready'])),
};

const formerFields = { home: required(1, textField), standby: optional(2, textField) };

const roleFields = {
  /** The site that decides whatever cannot be merged. Unless the bucket has `writers`, no other site accepts writes. */
  home: required(3, textField),
  /**
   * The other sites that have the bucket. The list is empty if the bucket is no longer replicated. Invariant: `home`
   * and `replicas` together name each site once, and include `self`.
   */
  replicas: required(4, listField(textField)),
  /**
   * The epoch increases with every forced failover. With `epochSite` and `changeCount`, it forms the rank of the roles.
   * Invariant: within a lineage, the rank never falls, and a site never changes the roles without raising it.
   */
  epoch: required(5, uintField),
  /** The home increases this count whenever it changes the roles. */
  changeCount: required(6, uintField),
  /**
   * A random id that all copies of the bucket share. A replica that leaves the bucket gets a new lineage, and then
   * ignores the roles of its former sites.
   */
  lineage: optional(8, idField<string>()),
  /** The number of the site that began the epoch. If two sites began the same epoch, the lower number wins. */
  epochSite: optional(9, uintField),
  /**
   * The sites that accept writes. Only a multi-primary bucket has this field. Invariant: every writer is a site of the
   * bucket, and the home is a writer.
   */
  writers: optional(10, listField(recordField(defineRecord('writer', 1, writerFields)))),
  /** The replica for which writes wait. Invariant: it is in `replicas`, and the bucket has no `writers`. */
  standby: optional(11, recordField(defineRecord('standby', 1, standbyFields))),
  /** Whether every read first catches up with the sites that accept writes. */
  readsLatest: optional(12, flagField),
  /**
   * Whether the standby takes over by itself when the arbiter shows that the home is down. Invariant: the field is set
   * only if the bucket has a standby.
   */
  failsOverAutomatically: optional(13, flagField),
  /** Writes fail while the standby is lost, although automatic failover would let the home release it. */
  keepsLostStandby: optional(18, flagField),
  /**
   * The position in the previous home's log at which the current home took over. When the field changes, a replica that
   * only follows must start over, unless it is at exactly this position. The home sets the field to a made-up position
   * to make all replicas scan.
   */
  inherited: optional(14, logPositionField),
  /**
   * The field is set if the epoch began with a failover to a ready standby. It is the `changeCount` that the standby
   * knew then. If the old home still has that count, it has acknowledged no write that the new home lacks.
   */
  losslessAt: optional(15, uintField),
  /**
   * A writer is about to lose its role, and the home is collecting its last writes. Meanwhile all writers except the
   * home forward their writes, but still serve their logs.
   */
  isDraining: optional(16, flagField),
  /** The home and the standby before a failover. `copyset failback` returns to them. */
  former: optional(17, recordField(defineRecord('former roles', 1, formerFields))),
  /** An operator has ended the replication, the standby or the automatic failover, so a protected pair adds none. */
  hasOptedOut: optional(30, flagField),
  /**
   * The bucket stays outside its failover set until its standby is ready, so that it does not leave the others
   * unprotected. Invariant: the field is set only with automatic failover.
   */
  isEntering: optional(32, flagField),
  /** Nobody has chosen the home of this bucket of a pair, so it follows the active site. Every move clears the flag. */
  movesToActive: optional(33, flagField),
  /** The home is deleting the bucket, and accepts no writes. See features/sites/roles/delete-bucket.ts. */
  isDeleting: optional(31, flagField),
};

const droppedFields = {
  home: required(3, textField),
  epoch: roleFields.epoch,
  changeCount: roleFields.changeCount,
  lineage: roleFields.lineage,
  epochSite: roleFields.epochSite,
};

/** The fields that describe this site's own copy. */
const ownFields = {
  /** The name and the number of this site. */
  self: required(1, textField),
  selfNumber: required(2, uintField),
  /**
   * This copy may differ from the home's, because a scan has yet to begin or to end. Invariant: an incomplete copy is
   * no writer. If its record names this site as the home, it has a `hold` or is `dropped`.
   */
  isIncomplete: optional(7, flagField),
  /** This site accepts writes to a multi-primary bucket while `writers` lists it with this ticket. */
  ticket: optional(20, idField<string>()),
  /** The ticket that this site had when it started over. The roles may still list it, but it must not be used again. */
  spentTicket: optional(23, idField<string>()),
  /**
   * The bucket's other sites go on without this copy, so it accepts no writes. The field has the last roles that this
   * site has heard of. Only roles of that lineage and of at least that rank can take the copy back. Invariant: a
   * dropped copy has no `replicas`.
   */
  dropped: optional(26, recordField(defineRecord('last roles of a dropped copy', 1, droppedFields))),
  /**
   * Why this site accepts no writes although it is the home; see `requireHome`. Invariant: only the home has a hold,
   * and a restored home writes again only after a forced failover, or as an independent bucket.
   */
  hold: optional(21, enumField(['moving', 'taking-over', 'restored'])),
  /** When an unfinished move is cancelled. Invariant: the field is set exactly while `hold` is `moving`. */
  holdUntilMs: optional(22, uintField),
  /**
   * The home has created the bucket, and the standby has yet to confirm that. Until then the bucket accepts no writes,
   * and no client learns of it. See features/sites/roles/names/create-bucket.ts.
   */
  isUnconfirmed: optional(27, flagField),
};

export type SiteRoles = RecordOf<typeof roleFields>;
export const rolesCodec = defineRecord('roles of sites', 1, roleFields);
export const rolesField = recordField(rolesCodec);

const fields = { ...roleFields, ...ownFields };

/** The sites of a bucket, as this site knows them. */
export type BucketSites = RecordOf<typeof fields>;
export const bucketSitesField = recordField(defineRecord('sites of a bucket', 1, fields));
