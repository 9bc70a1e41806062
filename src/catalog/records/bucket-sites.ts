/**
 * The sites of a replicated bucket. The *roles* are the same in all sites: only the home changes them, and the others
 * copy them (site/roles). The remaining fields describe this site's own copy.
 */
import { enumField, flagField, idField, listField, recordField, textField, uintField } from '../codec/fields.ts';
import { defineRecord, optional, type RecordOf, required } from '../codec/record.ts';
import { logPositionField } from './log-position.ts';

const writerFields = {
  site: required(1, textField),
  /** A random id that is new whenever the site becomes a writer. Positions in its log are valid for one ticket. */
  ticket: required(2, idField<string>()),
};

const standbyFields = {
  site: required(1, textField),
  /**
   * - `behind`: writes do not wait for the standby yet, because it is catching up or has not returned after a failover.
   * - `arming`: new writes wait for the standby, but it may still lack earlier ones.
   * - `ready`: the standby has every write that was acknowledged.
   */
  state: required(2, enumField(['behind', 'arming', 'ready'])),
};

const formerFields = { home: required(1, textField), standby: optional(2, textField) };

const roleFields = {
  /** The site that decides whatever cannot be merged. Unless the bucket has `writers`, only it accepts writes. */
  home: required(3, textField),
  /** The other sites that have the bucket. The list is empty if the bucket is no longer replicated. */
  replicas: required(4, listField(textField)),
  /** The epoch increases with every forced failover. */
  epoch: required(5, uintField),
  /** The home increases this count whenever it changes the roles. */
  changeCount: required(6, uintField),
  /** A random id. A replica that becomes an independent bucket gets a new one, and then ignores its former sites. */
  lineage: optional(8, idField<string>()),
  /** The number of the site that began the epoch. If two sites began the same epoch, the lower number wins. */
  epochSite: optional(9, uintField),
  /** This field is set in a multi-primary bucket. It lists the sites that accept writes, including the home. */
  writers: optional(10, listField(recordField(defineRecord('writer', 1, writerFields)))),
  standby: optional(11, recordField(defineRecord('standby', 1, standbyFields))),
  /** Whether every read first catches up with the sites that accept writes. */
  readsLatest: optional(12, flagField),
  /** Whether the standby takes over by itself when the arbiter shows that the home is down. */
  failsOverAutomatically: optional(13, flagField),
  /**
   * The home has everything up to this position in the log of the home before it. A replica keeps its own position only
   * while this field stays the same, or if it is at exactly this position.
   */
  inherited: optional(14, logPositionField),
  /**
   * The epoch began with a failover to a ready standby, which had the roles with this `changeCount`. If the old home
   * has not changed them since, it has acknowledged no write that the new home lacks.
   */
  losslessAt: optional(15, uintField),
  /** The bucket is about to stop being multi-primary. The other writers forward writes, but still send their logs. */
  isDraining: optional(16, flagField),
  /** The home and the standby before a failover. `copyset failback` returns to them. */
  former: optional(17, recordField(defineRecord('former roles', 1, formerFields))),
};

const droppedFields = {
  home: required(3, textField),
  epoch: roleFields.epoch,
  changeCount: roleFields.changeCount,
  lineage: roleFields.lineage,
  epochSite: roleFields.epochSite,
};

/** Earlier versions have used tag 25. */
const ownFields = {
  /** The name and the number of this site. */
  self: required(1, textField),
  selfNumber: required(2, uintField),
  /** This site is a replica, and a scan has not finished comparing its copy with the home's. */
  isIncomplete: optional(7, flagField),
  /** This site accepts writes to a multi-primary bucket while `writers` lists it with this ticket. */
  ticket: optional(20, idField<string>()),
  /** A ticket that this site has given up, because it was restored from an old copy. */
  spentTicket: optional(23, idField<string>()),
  /**
   * The bucket's other sites go on without this copy, so it accepts no writes. The field has the last roles that this
   * site has heard of. Only roles of the same lineage that are at least as new can take the copy back.
   */
  dropped: optional(26, recordField(defineRecord('last roles of a dropped copy', 1, droppedFields))),
  /** Why this site, although it is the home, accepts no writes. See `requireHome`. */
  hold: optional(21, enumField(['moving', 'taking-over', 'restored'])),
  /** The time at which a move that has not ended is cancelled. */
  holdUntilMs: optional(22, uintField),
};

export type Roles = RecordOf<typeof roleFields>;
export const rolesCodec = defineRecord('roles of sites', 1, roleFields);
export const rolesField = recordField(rolesCodec);

const fields = { ...roleFields, ...ownFields };

/** The sites of a bucket, as this site knows them. */
export type BucketSites = RecordOf<typeof fields>;
export const bucketSitesField = recordField(defineRecord('sites of a bucket', 1, fields));
