/**
 * The table of all options; flags, environment variables, help texts and docs/reference/options.md are derived from it.
 * The option `blockBytes` is the flag `--block-bytes`, the variable COPYSET_BLOCK_BYTES and the key `block-bytes` in
 * the configuration file. A flag overrides the environment, which overrides the file, which overrides the default.
 */

import { MiB } from '../units.ts';
import { backupOptions } from './backup-options.ts';
import { balancerOptions } from './balancer-options.ts';
import { consoleOptions } from './console-options.ts';
import { edgeOptions } from './edge-options.ts';
import { encryptionOptions } from './encryption-options.ts';
import { eventOptions } from './event-options.ts';
import { hubCommandOptions } from './hub-command-options.ts';
import { hubOptions } from './hub-options.ts';
import { initialVolumes } from './initial-volumes.ts';
import { type Option, option, optional } from './option.ts';
import { roleOptions } from './role-options.ts';
import { schedulingOptions } from './scheduling-options.ts';
import { siteOptions } from './site-options.ts';
import { targetOptions } from './target-options.ts';
import {
  accessKeyId,
  address,
  anyText,
  arbiterUrl,
  bytes,
  cacheUrls,
  catalogUrl,
  duration,
  hostName,
  integer,
  list,
  nodeName,
  oneOf,
  orAuto,
  path,
  patterns,
  regionName,
  secretKey,
  switchValue,
  type ValueType,
} from './value.ts';
import { volumeOptions } from './volume-options.ts';

const day = 86_400_000;

export const options = {
  dir: option(path, './copyset-data', 'data directory; commands also find that of /etc/copyset.yaml'),
  listen: option(address, { host: '127.0.0.1', port: 9000 }, 'address of the S3 API; port 0 picks a free one'),
  s3Front: option(
    oneOf('auto', 'fast', 'portable'),
    'auto',
    'which HTTP server the S3 API uses: `fast` (raw sockets), `portable` (node:http) or `auto` (`fast` if it can run)',
  ),
  threads: option(
    orAuto(integer(0, 64)),
    'auto',
    'extra threads for the S3 API; 0 serves it from the main thread, `auto` depends on the number of cores',
  ),
  verifyReads: option(
    oneOf('window', 'always'),
    'window',
    'verify data on every read (`always`), or again after ten minutes while it stays in the page cache (`window`)',
  ),
  readAhead: option(
    oneOf('on', 'off'),
    'on',
    'prefetch data for clients that read ranges in order or load safetensors files',
  ),
  adminListen: option(
    address,
    { host: '127.0.0.1', port: 0 },
    'address of the admin API and the web console; other machines need TLS; port 0 picks a free one',
  ),
  metricsListen: option(
    address,
    { host: '127.0.0.1', port: 0 },
    'address of /metrics, /healthz and /readyz; port 0 picks a free one, and `serve` uses 9101',
  ),
  hostDomains: option(
    list(hostName),
    [],
    'domain names for virtual-hosted requests (`BUCKET.NAME`); requests to other names are path-style',
  ),
  auditWrites: option(oneOf('on', 'off'), 'off', 'also record writes and deletes of objects in the audit log'),
  catalog: optional(
    catalogUrl,
    'database for the metadata, which the nodes of a site share; by default SQLite in the data directory',
  ),
  nodes: optional(integer(1, 16), 'run a site of this many nodes on this machine, by default with two volumes each'),
  restartAfterMs: option(
    duration(1_000, day),
    8_000,
    'with --nodes, the time until a node that has ended starts again; SIGUSR2 to the parent process starts it at once',
  ),
  nodeName: optional(nodeName, 'name of this node in its site; by default the name it had before, or the host name'),
  zone: optional(nodeName, 'zone of this node; the copies of a block are spread over zones, then racks, then nodes'),
  rack: optional(nodeName, 'rack of this node; like the zone, it takes effect when every node with disks has one'),
  nodeListen: optional(
    address,
    'address that other nodes call; by default a free port on the network that leads to the catalog',
  ),
  nodeAddress: optional(address, 'address at which other nodes reach this one, if it differs because of NAT'),
  encryptBlocks: option(
    oneOf('auto', 'on'),
    'auto',
    'encrypt large blocks between nodes; `auto` does so if the S3 API uses TLS. All else is always encrypted',
  ),
  siteListen: optional(
    address,
    'address that other sites call once this site is in a group; by default a free port on the host of `listen`',
  ),
  siteAddress: optional(
    address,
    'address at which other sites reach this node, if it differs because of NAT or a proxy',
  ),
  arbiter: optional(
    arbiterUrl,
    'etcd or PostgreSQL in a third place that decides automatic failovers; the same for all sites of a group',
  ),
  maxLogChanges: optional(
    integer(1, 1_000_000_000),
    'most changes that a bucket keeps for a replica that is behind; by default 10 million, or 1 million in etcd',
  ),
  keepTombstonesMs: optional(
    duration(0, 365 * day),
    'how long a replicated bucket remembers deletes that all its replicas have; by default a day',
  ),
  cache: option(
    cacheUrls,
    [],
    'cache tiers in Redis or Memcached in front of the volumes, in the order in which they are asked',
  ),
  hosts: option(
    list(anyText('URL')),
    [],
    'the S3 endpoints of several nodes, such as `http://node1:9000`, which are tried in turn',
  ),
  ttlMs: optional(
    duration(1_000, 365 * day),
    'how long to keep the value; by default until a lifecycle rule deletes it',
  ),
  signatureV2: option(
    oneOf('on', 'off'),
    'on',
    'accept presigned URLs in Signature Version 2, which boto3 and the AWS CLI create by default',
  ),
  tlsCert: optional(path, 'certificate of the S3 API with its chain (PEM); with it, the S3 API uses HTTPS'),
  tlsKey: optional(path, 'private key of the certificate (PEM)'),
  tlsClientCa: optional(path, 'authorities (PEM) that sign client certificates; with it, every client needs one'),
  adminTlsCert: optional(path, 'certificate of the admin API with its chain (PEM); by default that of the S3 API'),
  adminTlsKey: optional(path, 'private key of the certificate of the admin API (PEM)'),
  volumes: option(
    initialVolumes,
    4,
    'volumes to create at the first start: a number of directories in the data directory, or a list of paths',
  ),
  replicas: optional(
    integer(1, 5),
    'copies of every block (M), set at the first start; by default one per disk or engine up to 3, and 3 in a site',
  ),
  nameHash: optional(
    oneOf('blake3', 'sha256'),
    'hash that names blocks, set at the first start: blake3 (default, faster), or sha256 to check them with sha256sum',
  ),
  blockBytes: option(bytes(MiB, 128 * MiB), 8 * MiB, 'block size of buckets without their own setting'),
  memoryBytes: option(
    bytes(64 * MiB, 2 ** 40),
    512 * MiB,
    'memory limit for request bodies and blocks, including the memory cache',
  ),
  scrubPeriodMs: option(
    duration(60_000, 365 * day),
    14 * day,
    'time in which every copy and every catalog journal is read and verified once',
  ),
  collectPeriodMs: option(
    duration(100, 30 * day),
    600_000,
    'pause between two garbage collections; they run more often while a volume is nearly full',
  ),
  catalogCopyPeriodMs: optional(
    duration(0, day),
    'how often the catalog is copied to volumes in S3 or HDFS; by default every minute, and never with 0s',
  ),
  keepDeletedMs: optional(
    duration(0, 30 * day),
    'how long running downloads can still read deleted data; by default two hours, or less if space is short',
  ),
  lostAfterMs: option(
    duration(0, 30 * day),
    5_000,
    'time until an offline volume is replaced; 10 minutes for `serve`, and at least one if it hangs or is remote',
  ),
  warnAfterMs: option(
    duration(1_000, day),
    600_000,
    'how long a disk or node must stay slow to be reported; also the least time between two incidents of disk errors',
  ),
  autoDrain: option(oneOf('on', 'off'), 'on', 'drain a disk whose errors keep growing, if that is safe'),
  nodeLostAfterMs: optional(
    duration(0, 30 * day),
    'time until a node that is down is given up; by default 10 minutes, or lost-after if that is longer',
  ),
  repairRate: optional(
    bytes(1024, 2 ** 40),
    'most bytes per second that repairs and drains write to one volume; by default they only yield to clients',
  ),
  drainTimeoutMs: option(
    duration(0, 3_600_000),
    20_000,
    'how long running requests may take to finish after the server was told to stop; new requests are refused',
  ),
  ...volumeOptions,
  allowUnbalanced: option(switchValue, false, 'accept that the new volume stores much more than its share'),
  config: optional(path, 'configuration file of the server (YAML); other commands find its store with it'),
  data: optional(anyText('SIZE'), 'data to plan for, without replicas: `3PB`'),
  growth: optional(anyText('RATE'), 'how fast the data grows: `2TB/day` or `30%/year`'),
  disk: optional(anyText('SIZE'), 'size of a disk: `20TB`'),
  disksPerServer: optional(integer(1, 1_000), 'disks in a server'),
  servers: optional(integer(1, 100_000), 'existing servers at each site'),
  racks: optional(integer(1, 10_000), 'existing racks at each site'),
  sites: optional(
    integer(1, 10),
    'number of sites; `dev` runs up to 8 on this machine, and in a plan each stores all data',
  ),
  survive: optional(
    oneOf('disk', 'server', 'rack', 'site'),
    'largest failure after which all copies can be restored; by default the largest part of a site',
  ),
  set: option(list(anyText('NAME=VALUE')), [], 'other inputs of the planner; `plan --details` lists them'),
  details: option(switchValue, false, 'show all details'),
  live: option(switchValue, false, 'use the disks, data and latencies of the running store'),
  vectors: optional(path, "test vectors in a JSON file; by default the planner's own"),
  out: optional(path, 'directory for plots, created if missing'),
  logLevel: option(
    oneOf('debug', 'info', 'warn', 'error'),
    'warn',
    'lowest level to log; the log is written to stderr as JSON lines',
  ),
  rootAccessKeyId: optional(
    accessKeyId,
    'access key id of the root user; by default a key is created at the first start',
  ),
  rootSecretKey: optional(secretKey, 'secret key of the root user; it is safer in a separate file'),
  rootSecretKeyFile: optional(path, 'file with the secret key of the root user'),
  policy: optional(path, 'file with the policy of the access key: an IAM policy document in JSON'),
  parent: optional(accessKeyId, 'access key that limits the new one: a request needs the permission of both'),
  keepAdminKeys: option(switchValue, false, 'leave the full administrators enabled when the root key is replaced'),
  adminAccess: {
    ...optional(oneOf('read-only', 'full'), 'a ready-made policy for the admin API, instead of --policy'),
    flag: 'admin',
  },
  adminUrl: option(
    list(anyText('URL')),
    [],
    'admin API of a server, or of several nodes, instead of --dir; signs with AWS_ACCESS_KEY_ID and its secret',
  ),
  endpoint: optional(
    anyText('URL'),
    'an S3 service; keys come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; default: the store in --dir',
  ),
  region: option(
    regionName,
    'us-east-1',
    'region that `serve` reports to clients, or that other commands sign requests for',
  ),
  clientCert: optional(path, 'certificate (PEM) for an S3 service that asks its clients for one'),
  clientKey: optional(path, 'private key of this certificate (PEM)'),
  pin: option(switchValue, false, 'store the objects in the cache tiers without expiry; Redis then never evicts them'),
  check: option(switchValue, false, 'only show how much of the objects each cache tier has'),
  evict: option(switchValue, false, 'remove the objects from the cache tiers'),
  recursive: {
    ...option(switchValue, false, 'include all objects below a prefix, or all files in a directory'),
    short: 'r',
  },
  versions: option(
    switchValue,
    false,
    'include old versions and delete markers; `rm` then deletes the objects for good, also in buckets with versioning',
  ),
  oldVersions: option(
    switchValue,
    false,
    'delete only old versions and what is left of deleted objects; all other objects stay as they are',
  ),
  versionId: optional(
    anyText('ID'),
    'use this version of the object; deleting a delete marker restores the object. `ls --versions` shows the ids',
  ),
  yes: { ...option(switchValue, false, 'apply the changes without showing a preview first'), short: 'y' },
  otherSiteIsGone: option(switchValue, false, 'confirm that the site which last used the volumes will not run again'),
  siteCount: {
    ...optional(integer(1, 8), 'number of sites that must have the object; by default all sites of its bucket'),
    flag: 'sites',
  },
  waitTimeoutMs: {
    ...optional(duration(1, 365 * day), 'fail after this time; by default there is no limit'),
    flag: 'timeout',
  },
  lockTtlMs: {
    ...option(duration(1_000, 60_000), 15_000, 'how long the lock outlives a holder that cannot renew it'),
    flag: 'ttl',
  },
  parallel: option(integer(1, 64), 8, 'number of parts to transfer in parallel'),
  partBytes: option(
    bytes(5 * MiB, 5 * 2 ** 30),
    16 * MiB,
    'larger files are uploaded in parts of this size, and interrupted uploads can be resumed',
  ),
  stateDir: optional(path, 'state of interrupted uploads, imports and exports; by default in ~/.local/state/copyset'),
  fromEndpoint: optional(anyText('URL'), 'address of the S3 service to import from'),
  fromCredentials: optional(
    path,
    'file with its access key, in the format of ~/.aws/credentials; without it, requests are anonymous',
  ),
  ...targetOptions,
  allBuckets: option(switchValue, false, 'copy all buckets of the service, under the same names'),
  force: option(switchValue, false, 'copy what looks unchanged, too; or override a refusal that names this flag'),
  currentOnly: option(
    switchValue,
    false,
    'copy only the current versions, and leave the versioning of the target alone',
  ),
  dryRun: option(switchValue, false, 'show what would be done, without changing anything'),
  expiresMs: optional(
    duration(1_000, 3650 * day),
    'the token expires after this time; by default it ends only with its key',
  ),
  expireDays: optional(integer(1, 36_500), 'set a lifecycle rule that deletes all objects after this many days'),
  withinMs: optional(duration(0, 36_500 * day), 'also show what becomes due within this time'),
  undo: option(switchValue, false, 'stop the drain, and move copies back to the node'),
  exclude: option(patterns, [], 'leave out names that match, such as "*.tmp"; the last matching filter decides'),
  include: option(patterns, [], 'copy names that match, although an earlier --exclude leaves them out'),
  copies: optional(
    integer(1, 5),
    'copies of every block (M); by default as in the store, or for `plan` as many as are safe',
  ),
  writeQuorum: optional(integer(1, 5), 'durable copies that a write waits for (W); by default a majority'),
  md5Etags: optional(
    oneOf('on', 'off'),
    'whether large objects get an MD5 ETag and a default checksum; `off` is faster, but some clients need `on`',
  ),
  ...hubCommandOptions,
  ...hubOptions,
  ...schedulingOptions,
  ...siteOptions,
  ...edgeOptions,
  ...backupOptions,
  ...balancerOptions,
  ...consoleOptions,
  ...encryptionOptions,
  ...eventOptions,
  ...roleOptions,
  origin: option(switchValue, false, 'show the source of each value'),
  json: option(switchValue, false, 'print JSON lines; this is the default in pipes'),
} as const satisfies Record<string, Option>;

export type OptionName = keyof typeof options;
export type ValueOf<Name extends OptionName> = (typeof options)[Name] extends { readonly type: ValueType<infer T> }
  ? T | Extract<(typeof options)[Name]['default'], undefined>
  : never;
export type Values<Name extends OptionName> = { readonly [Each in Name]: ValueOf<Each> };

/**
 * The flag of an option: `blockBytes` becomes `--block-bytes`. The suffix `Ms` is dropped, because users write
 * durations with a unit: `lostAfterMs` becomes `--lost-after`.
 */
export function flagOf(name: OptionName): string {
  const { flag = name }: Option = options[name];
  return `--${flag.replace(/Ms$/, '').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** The environment variable of an option: `blockBytes` becomes `COPYSET_BLOCK_BYTES`. */
export function variableOf(name: OptionName): string {
  return `COPYSET_${flagOf(name).slice(2).replaceAll('-', '_').toUpperCase()}`;
}

/** The key of an option in the configuration file: `blockBytes` becomes `block-bytes`. */
export function keyOf(name: OptionName): string {
  return flagOf(name).slice(2);
}

export function hasFlag(name: OptionName): boolean {
  return (options[name] as Option).type.hidden !== true;
}

/** Prints the option's default, or `instead` if that is given. Returns an empty string if there is no default. */
export function defaultText(name: OptionName, instead?: unknown): string {
  const entry: Option = options[name];
  const value = instead ?? entry.default;
  return value === undefined ? '' : entry.type.print(value);
}
