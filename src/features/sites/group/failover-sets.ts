/**
 * What this site knows of the two failover sets that it shares with another site: its own, whose standby is that site,
 * and the one whose standby it is. features/sites/roles/sets/README.md explains the protocol.
 */
import {
  defineRecord,
  enumField,
  flagField,
  keyOf,
  optional,
  type RecordOf,
  rangeOf,
  required,
  textField,
  textKey,
  uintField,
} from '../../../store/catalog/codec.ts';

export const termFields = {
  /** It rises whenever a protected pair gets another active site. Invariant: it never falls. */
  term: required(5, uintField),
  /** The name of the active site. Without the field, it is the site with the lower number. */
  active: optional(6, textField),
  /** Whether a failover has made that site active, so that `copyset failback` returns to the other one. */
  isTemporary: optional(7, flagField),
};

const fields = {
  /**
   * The state of this site's own set.
   * - `releasing`: the standby gets no new leases, but may still have one, or may have taken over.
   * - `released`: the standby can neither take over nor answer, so this site may go on alone.
   * - `arming`: this site no longer goes on alone, but the standby may still lack something.
   * - `ready`: the standby has everything, and may take over.
   */
  state: required(1, enumField(['releasing', 'released', 'arming', 'ready'])),
  /** It rises with every heartbeat that the standby confirms, and with every release. Invariant: it never falls. */
  count: required(2, uintField),
  /** The highest count of the other site's set that this site has heard of. Invariant: it never falls. */
  heardCount: required(3, uintField),
  /** This site has claimed the other one's set, and has yet to raise the epochs of some buckets. */
  isTakingOver: optional(4, flagField),
  ...termFields,
};

export type Term = RecordOf<typeof termFields>;
export type SetsRecord = RecordOf<typeof fields>;
export const setsCodec = defineRecord('failover sets', 1, fields);
export const allSets = rangeOf('group', textKey('f'));

export function setsKey(site: string): Uint8Array {
  return keyOf('group', textKey('f'), textKey(site));
}
