/**
 * The record of the group of sites that this site belongs to, with the list of all its sites. The store reads it to
 * agree on a format level, and to encrypt its secrets again. docs/design/sites.md explains groups, and
 * features/sites/group/invariants.ts asserts the invariants.
 */
import { present } from '../../../base/assert.ts';
import { utf8 } from '../../../base/bytes.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../codec.ts';

const id = idField<string>();

const pairingFields = {
  /** The name of the other site. It is absent after `copyset site protect --stop`. */
  partner: optional(1, textField),
  /** When the setting was changed. If two lists of sites are merged, the later setting wins. */
  atMs: required(2, uintField),
};

const siteFields = {
  id: required(1, id),
  name: required(2, textField),
  /** A number from 1 to 255. */
  number: required(3, uintField),
  /** The host and port of each node. */
  addresses: required(4, listField(textField)),
  joinedAtMs: required(5, uintField),
  /** A removed site stays in the list, so that its number is not used again and it cannot return. */
  isRemoved: optional(6, flagField),
  /** The site's X25519 key as DER, from which the other sites compute their pair keys. */
  publicKey: required(7, bytesField),
  /** The id of the home that let the site join. The site that founded the group lacks this field. */
  admittedBy: optional(8, id),
  /** The site was removed with `--force`, which also takes it out of the buckets whose standby it was. */
  isForcedOut: optional(9, flagField),
  /** The setting of `copyset site protect`. Two members are a protected pair if each names the other. */
  pairing: optional(10, recordField(defineRecord('pairing of a site', 1, pairingFields))),
  /** The highest format level that all nodes of the site support, as the site has last reported it. */
  formatLevel: optional(20, uintField),
};

export type SiteEntry = RecordOf<typeof siteFields>;
export const siteEntryCodec = defineRecord('site', 1, siteFields);

const invitationFields = {
  id: required(1, id),
  /** The name that the joining site gets. */
  name: required(2, textField),
  expiresAtMs: required(3, uintField),
  /** The id of the site that is removed when the invitation is used. */
  replaces: optional(4, id),
  /** The id of the site that has used the invitation. That site can use it again until its join is complete. */
  usedBy: optional(5, id),
};

const limitFields = { site: required(1, textField), bytesPerSecond: required(2, uintField) };

const groupFields = {
  id: required(1, id),
  /** The ids of this site and of the group's home. Invariant: `self` never changes, and `sites` lists both. */
  self: required(2, id),
  home: required(3, id),
  /**
   * Every site that has ever joined. Invariant: the home never deletes an entry, and never takes back a removal. The
   * other sites replace their lists with the home's.
   */
  sites: required(4, listField(recordField(siteEntryCodec))),
  /** The `GroupSecrets`, encrypted with this site's data key. */
  encryptedSecrets: required(5, bytesField),
  /** The open invitations. Invariant: only the home has invitations. */
  invitations: required(6, listField(recordField(defineRecord('invitation', 1, invitationFields)))),
  /** The bandwidth limits that were set at this site. */
  limits: required(7, listField(recordField(defineRecord('bandwidth limit', 1, limitFields)))),
  /**
   * The number of the term, which rises whenever the home moves. Invariant: the term, which is ordered by `epoch` and
   * then by `home`, never falls.
   */
  epoch: required(8, uintField),
  /** Only at the home: the name of the site from which a failover has moved the home. */
  formerHome: optional(9, textField),
};

export type GroupRecord = RecordOf<typeof groupFields>;
export const groupCodec = defineRecord('group', 1, groupFields);
export const groupKey = keyOf('group', textKey('g'));
export const groupSecretsLabel = utf8('copyset group secrets');

export function selfOf({ sites, self }: GroupRecord): SiteEntry {
  return present(
    sites.find(({ id }) => id === self),
    'this site in its group',
  );
}
