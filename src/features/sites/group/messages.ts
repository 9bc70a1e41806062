/** The messages with which sites keep their group together. Secrets in them are protected only by TLS. */

import { address } from '../../../base/config/value.ts';
import { CopysetError } from '../../../base/errors.ts';
import { maxNodes } from '../../../contracts/storage/ids.ts';
import { accessKeyCodec } from '../../../store/catalog/access-keys.ts';
import {
  bytesField,
  defineRecord,
  type FieldCodec,
  flagField,
  idField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { siteEntryCodec } from '../../../store/catalog/records/group.ts';
import { groupChangeCodec, groupPositionCodec } from './records.ts';

const texts = listField(textField);

export const addressesField: FieldCodec<readonly string[]> = {
  write: (writer, addresses) => texts.write(writer, addresses),
  decode: (bytes) => {
    const addresses = texts.decode(bytes);
    const isValid = (text: string) => text.length <= 260 && address.read(text) !== undefined;
    if (addresses.length <= maxNodes && addresses.every(isValid)) return addresses;
    throw new CopysetError('format.damaged', 'its list of addresses is invalid');
  },
};

const sharedKeyFields = {
  /** The record without its encrypted secret and without the fields that are local to a site. */
  record: required(1, recordField(accessKeyCodec)),
  secret: required(2, textField),
};

export type SharedKey = RecordOf<typeof sharedKeyFields>;
const sharedKeysField = listField(recordField(defineRecord('shared key', 1, sharedKeyFields)));
const sitesField = listField(recordField(siteEntryCodec));

const termFields = { epoch: required(1, uintField), home: required(2, recordField(siteEntryCodec)) };

export type Term = RecordOf<typeof termFields>;
const termCodec = defineRecord('term', 1, termFields);

const greetingFields = {
  /** The caller's own entry, from which a restored home learns about a site that it has forgotten. */
  site: required(1, recordField(siteEntryCodec)),
  addresses: required(2, addressesField),
  /** The nonce of the latest change of the group that the caller knows. */
  nonce: required(3, idField<string>()),
  isLeaving: optional(4, flagField),
  term: required(5, recordField(termCodec)),
  /** The caller is leaving with `--force`. */
  isForced: optional(6, flagField),
  /** Only from the coordinator: a random id for its time in that role. See duplicates.ts. */
  coordinator: optional(7, idField<string>()),
};

const greetingAnswerFields = {
  wallMs: required(1, uintField),
  position: required(2, recordField(groupPositionCodec)),
  /** This flag is set if the caller is no longer a member. */
  isRemoved: optional(3, flagField),
  term: required(4, recordField(termCodec)),
  /** Only from the home: the site from which a failover has moved it. */
  formerHome: optional(5, textField),
  /** Set if two stores greet as the caller's site. It has an address of each. */
  duplicates: optional(6, addressesField),
  /** The format level of the site's store. The caller raises its own to it. */
  formatLevel: optional(20, uintField),
  /** The bandwidth limit that the site has set for the caller. The caller only shows it. */
  limitBytesPerSecond: optional(21, uintField),
};

export type Greeting = RecordOf<typeof greetingFields>;
export type GreetingAnswer = RecordOf<typeof greetingAnswerFields>;

export const greeting = {
  name: 'greet',
  request: defineRecord('greeting', 1, greetingFields),
  answer: defineRecord('answer to a greeting', 1, greetingAnswerFields),
};

const pageRequestFields = {
  /** The latest change of which the caller may have copied anything. */
  latest: required(1, recordField(groupChangeCodec)),
  /** The page begins after this access key id. */
  after: required(2, textField),
};

const pageFields = {
  /** The position at which the page was read. */
  position: required(1, recordField(groupPositionCodec)),
  sites: required(2, sitesField),
  keys: required(4, sharedKeysField),
  /** The last access key id that the page covers. It is absent in the last page. */
  last: optional(5, textField),
};

export type PageRequest = RecordOf<typeof pageRequestFields>;
export type Page = RecordOf<typeof pageFields>;

export const copying = {
  name: 'copy-group',
  request: defineRecord('request for a page of the group', 1, pageRequestFields),
  answer: defineRecord('page of the group', 1, pageFields),
};

const handOverFields = {
  /** The epoch with which the caller becomes the home. */
  epoch: required(1, uintField),
  /** The nonce of the change up to which the caller has everything. */
  nonce: optional(2, idField<string>()),
};

export type HandOver = RecordOf<typeof handOverFields>;

export const handingOver = {
  name: 'hand-over-group',
  request: defineRecord('request to hand over the group', 1, handOverFields),
  answer: termCodec,
};

const joinFields = {
  siteId: required(1, idField<string>()),
  addresses: required(2, addressesField),
  /** The access keys that the joining site brings into the group. */
  keys: required(3, sharedKeysField),
  /** If this flag is set, the home checks the request and answers it, but changes nothing. */
  onlyChecks: optional(4, flagField),
  publicKey: required(5, bytesField),
  /** The highest format level that all nodes of the joining site support. */
  formatLevel: optional(20, uintField),
};

const welcomeFields = {
  home: required(1, idField<string>()),
  sites: required(2, sitesField),
  admissionKey: optional(3, bytesField),
  latest: required(4, recordField(groupChangeCodec)),
  /** The value in the store record. A program that reads only BLAKE3 names refuses to join if it is another one. */
  hashAlgorithm: required(5, uintField),
  accountId: required(6, textField),
  accessKeyId: required(7, textField),
  /** A fingerprint of the root key's secret. */
  rootKeyId: required(8, textField),
  /** The secret of the root key. It is absent, like the admission key, if the request was only checked. */
  secretAccessKey: optional(9, textField),
  isBoundToRootKey: optional(10, flagField),
  /** Only in the answer to a check: the buckets whose roles already list the name that the site gets. */
  bucketNames: optional(11, texts),
};

export type JoinRequest = RecordOf<typeof joinFields>;
export type Welcome = RecordOf<typeof welcomeFields>;

export const joining = {
  name: 'join',
  request: defineRecord('request to join', 1, joinFields),
  answer: defineRecord('welcome', 1, welcomeFields),
};
