/** The types of option values that name something of a store: how each is read from text and printed. */

import { integer, type ValueType, within } from '../../base/config/value.ts';
import { seeChangelog } from '../../base/text/spelling.ts';
import { printUrl } from '../../base/text/without-passwords.ts';
import { accessKeyIdRules, isAccessKeyId, isSecretKey, secretKeyRules } from '../s3/access-key-syntax.ts';
import { domainPattern, storageKindPattern } from '../storage/volume-location.ts';

/** The failure domains of a volume: five names, from the largest domain to the smallest. */
export const domain: ValueType<string> = {
  form: 'SITE/ZONE/RACK/NODE/DISK',
  read: (text) => (domainPattern.test(text) ? text : undefined),
  print: String,
};

/** The name of a node, which is also a level of failure domains. */
export const nodeName: ValueType<string> = {
  form: 'NAME',
  read: (text) => (/^[A-Za-z0-9][\w.-]{0,62}$/.test(text) ? text : undefined),
  print: String,
};

/** The kind of storage of a volume: `nvme`, `disk`, `hdfs`. */
export const storageKind: ValueType<string> = {
  form: 'KIND',
  read: (text) => (storageKindPattern.test(text) ? text : undefined),
  print: String,
};

/** The name of an S3 region, such as `eu-central-1`. It need not be a region of AWS. */
export const regionName: ValueType<string> = {
  form: 'REGION',
  read: (text) => (/^[A-Za-z0-9_-]{1,64}$/.test(text) ? text : undefined),
  print: String,
};

export const accessKeyId: ValueType<string> = {
  form: 'KEY_ID',
  advice: `an id has ${accessKeyIdRules}`,
  read: (text) => (isAccessKeyId(text) ? text : undefined),
  print: String,
};

const host = String.raw`(\[[\da-fA-F.:]+\]|[^@/?#:,[\]]*)(:\d+)?`;
// Harmless pattern: Its input is the operator's own setting.
const databaseUrl = new RegExp(
  String.raw`^(postgres(ql)?://([^/?#]*@)?|etcd://([^@/]*@)?)${host}(,${host})*(/[^@?#]*)?(\?.*)?$`,
);

/** The URL of the catalog's database. The user name and password are never printed. */
export const catalogUrl: ValueType<string> = {
  form: 'postgres://…|etcd://…|managed',
  advice: seeChangelog,
  read: (text) => (text === managedCatalog || databaseUrl.test(text) ? text : undefined),
  print: (url) => printUrl(url),
};

/** The value of the option `catalog` for the etcd that the nodes run themselves. */
export const managedCatalog = 'managed';

export const secretKey: ValueType<string> = {
  form: '8..128 characters',
  advice: `a secret has ${secretKeyRules}`,
  read: (text) => (isSecretKey(text) ? text : undefined),
  print: () => '(set)',
  hidden: true,
};

export const volumeWeight: ValueType<number> = {
  form: '0.001..1000000',
  read: (text) => (/^\d{1,7}(\.\d{1,9})?$/.test(text) ? within(Number(text), 0.001, 1_000_000) : undefined),
  print: String,
};

/** HAProxy allows no weight above 256. */
export const balancerWeight = integer(1, 256);
export const defaultBalancerWeight = 100;

export const issuerUrl: ValueType<string> = {
  form: 'https://…',
  read: (text) =>
    /^(https:\/\/|http:\/\/(localhost|127\.0\.0\.1)[:/])[^?#@\s]+$/.test(text) && URL.canParse(text) ? text : undefined,
  print: String,
};
