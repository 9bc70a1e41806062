/**
 * The records that a site keeps beside its group's own: its secrets, the history of the group's changes, its listeners,
 * and who has greeted it. invariants.ts asserts their invariants.
 */

import { keyStampField } from '../../../store/catalog/access-keys.ts';
import {
  bytesField,
  defineRecord,
  descendingKey,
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
} from '../../../store/catalog/codec.ts';

const id = idField<string>();

const secretFields = {
  /** The root key of all sites. */
  accessKeyId: required(1, textField),
  secretAccessKey: required(2, textField),
  /** This site's private key and the keys of its invitations are derived from this secret. No other site has it. */
  siteSecret: required(3, textField),
  /** The key that this site shares with the site that admitted it. */
  admissionKey: optional(4, bytesField),
  /** Whether the keys between sites also depend on the root key. They do once the root key has been replaced. */
  isBoundToRootKey: optional(5, flagField),
};

export type GroupSecrets = RecordOf<typeof secretFields>;
export const groupSecretsCodec = defineRecord('group secrets', 1, secretFields);

const changeFields = {
  /** The home counts its changes of the site list and of the access keys. */
  counter: required(1, uintField),
  /** A random id. A restored home uses counters again, but with other nonces. */
  nonce: required(2, id),
  atMs: required(3, uintField),
  /** The ids of the access keys that were created, changed or deleted. */
  accessKeyIds: optional(4, listField(textField)),
  /** The home that made the change, and its epoch. */
  home: required(5, id),
  epoch: required(6, uintField),
};

export type GroupChange = RecordOf<typeof changeFields>;
export const groupChangeCodec = defineRecord('group change', 1, changeFields);

export function groupChangeKey(groupId: string, counter: number): Uint8Array {
  return keyOf('group', textKey('h'), idKey(groupId), descendingKey(counter));
}

export function groupChangeRange(groupId: string) {
  return rangeOf('group', textKey('h'), idKey(groupId));
}

const mergedFields = { site: required(1, id), nonce: required(2, id) };

const revocationFields = {
  accessKeyId: required(1, textField),
  /** Of the key. It tells the key from a later one with the same id. */
  createdAtMs: required(2, uintField),
  /** It is later than the key's `revokedAtMs`, whatever the clock says. */
  atMs: required(3, uintField),
  /** Without this flag, the key is only disabled. */
  isRemoval: optional(4, flagField),
};

export type Revocation = RecordOf<typeof revocationFields>;

const positionFields = {
  /** The home's latest change. At another site, it is the latest change of which that site may have copied anything. */
  latest: required(1, recordField(groupChangeCodec)),
  /** The latest change up to which this site has everything. It is absent at the home and before the first copy. */
  copied: optional(2, recordField(groupChangeCodec)),
  /** After a restore, the home has taken back its forgotten changes up to this counter from another site. */
  recoveredTo: optional(3, uintField),
  /** A random id that is renewed to fence running copies: their commits expect this record, and so fail. */
  recoveryId: optional(4, id),
  /**
   * The version vector: for each site that has been the home, the stamp up to which this site has that home's changes
   * of keys. It is absent before the first complete copy. Invariant: a home's next change is later than its own stamp.
   */
  seen: optional(5, listField(keyStampField)),
  /**
   * Only at the home: the sites whose changes it has merged in this term, each with the nonce of that site's latest
   * change.
   */
  merged: optional(6, listField(recordField(defineRecord('merged site', 1, mergedFields)))),
  /** The keys that this site refuses, and that the home has yet to disable or remove. There is one entry for each. */
  revocations: optional(7, listField(recordField(defineRecord('revocation', 1, revocationFields)))),
};

export type GroupPosition = RecordOf<typeof positionFields>;
export const groupPositionCodec = defineRecord('group position', 1, positionFields);
export const groupPositionKey = keyOf('group', textKey('p'));

const listenerFields = {
  /** The name of the node. It is empty for a store on one machine. */
  node: required(1, textField),
  /** The host and port that other sites call. */
  address: required(2, textField),
  /** The port at which the node listens. The node tries to get it again after a restart. */
  port: required(3, uintField),
};

export const siteListenerCodec = defineRecord('site listener', 1, listenerFields);
export const siteListenerRange = rangeOf('group', textKey('n'));

export function siteListenerKey(node: string): Uint8Array {
  return keyOf('group', textKey('n'), textKey(node));
}

const greeterFields = { id: required(1, id), address: optional(2, textField) };

const greetersFields = {
  /** The number of the other site. */
  site: required(1, uintField),
  /** The coordinators that have greeted as that site, newest first. */
  latest: required(2, listField(recordField(defineRecord('greeter', 1, greeterFields)))),
  /** How often in a row one of them has greeted again after another one. */
  returns: required(3, uintField),
  atMs: required(4, uintField),
};

export type Greeter = RecordOf<typeof greeterFields>;
export type Greeters = RecordOf<typeof greetersFields>;
export const greetersCodec = defineRecord('greeters', 1, greetersFields);
export const greetersRange = rangeOf('group', textKey('w'));

export function greetersKey(site: number): Uint8Array {
  return keyOf('group', textKey('w'), descendingKey(site));
}
