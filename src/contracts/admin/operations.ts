/**
 * The operations of the admin API (contract.ts), as they are called over HTTP. The routes, the validation, the client,
 * the actions of policies and the OpenAPI document are all derived from this table.
 */

import * as v from 'valibot';
import { lowestBandwidth } from '../../base/teams/team.ts';
import { hasPassword } from '../../base/text/without-passwords.ts';
import { namespacePattern } from '../hub/namespaces.ts';
import { domainPattern, storageKindPattern } from '../storage/volume-location.ts';
import type { AdminService } from './contract.ts';
import { maxPageVersions } from './locality-service.ts';

export type OperationName = keyof AdminService;
export type InputOf<Name extends OperationName> = Parameters<AdminService[Name]>[0];

/** The validated input of any operation. */
export type Input = Readonly<Record<string, unknown>>;

export type Operation<Given = Input> = {
  readonly summary: string;
  /** Whether the reply is one JSON value, or a stream with one JSON value per line. */
  readonly reply: 'value' | 'stream';
  /** Read-only keys may call the operations that change nothing. The audit log records all others. */
  readonly changes: boolean;
  /** A schema for each field. The fields `bucket` and `key` also name the resource that policies refer to. */
  readonly input: { readonly [Field in keyof Required<Given>]: v.GenericSchema<unknown, Given[Field]> };
  /**
   * Restricts the operation to full administrators, always or if one of these fields is given. Set it if a call could
   * reveal or replace the root key, or names a path or URL that the server then opens.
   */
  readonly needsAdministrator?: true | readonly (keyof Given)[];
};

const read = { reply: 'value', changes: false } as const;
const list = { reply: 'stream', changes: false } as const;
const change = { reply: 'value', changes: true } as const;
/** Each line of the reply is the progress of a job. */
const job = { reply: 'stream', changes: true } as const;

const text = v.string();
const maybeText = v.optional(text);
const flag = v.optional(v.boolean());
const whole = (least: number, most = Number.MAX_SAFE_INTEGER) =>
  v.optional(v.pipe(v.number(), v.integer(), v.minValue(least), v.maxValue(most)));

/** A slash would let the name of a bucket match the resource of an object in another one. */
const bucket = v.pipe(text, v.regex(/^[^/]+$/, 'must be the name of a bucket'));
const kind = v.pipe(text, v.regex(storageKindPattern, 'must be 1–32 of a-z, 0-9 and -, and not "any"'));
const targetName = v.pipe(text, v.regex(/^\w[\w.-]{0,62}$/, 'must be 1–63 letters, digits, dots and hyphens'));
const domain = v.pipe(text, v.regex(domainPattern, 'must be SITE/ZONE/RACK/NODE/DISK'));
const volume = v.pipe(text, v.description('The id of a volume.'));
/** A relative path would depend on the directory in which the server is started. */
const path = v.pipe(
  text,
  v.regex(/^(?:\/|[a-z0-9]+:\/\/)/, 'must be an absolute path or a URL'),
  // A URL is stored in the catalog, and appears in messages that read-only keys can see.
  v.check((url) => !hasPassword(url), 'must not contain a password or another secret; name a file with credentials'),
  v.description('A directory on the node that is called, or a URL.'),
);
const policy = v.pipe(text, v.description('A policy document, as JSON text.'));
const copies = whole(1, 5);
const weight = v.optional(v.pipe(v.number(), v.minValue(0.001), v.maxValue(1e6)));

const version = { bucket, key: text, versionId: maybeText };
const bucketSettings = { writeQuorum: copies, blockBytes: whole(1), md5Etags: flag };
const names = v.optional(v.array(v.pipe(text, v.regex(/^.{1,512}$/, 'must have 1–512 characters'))));
const trust = {
  accessKeys: names,
  groups: names,
  subjects: names,
  issuer: maybeText,
  audiences: names,
  groupsClaim: maybeText,
  ca: maybeText,
  jwks: maybeText,
  maxSessionSeconds: whole(900, 43_200),
};
const bandwidth = v.optional(
  v.pipe(
    v.number(),
    v.integer(),
    v.minValue(0),
    v.maxValue(2 ** 40),
    v.check((bytes) => bytes === 0 || bytes >= lowestBandwidth, 'must be at least 1 MiB, or 0 for no limit'),
    v.description('Bytes per second on each node: at least 1 MiB, or 0 for no limit.'),
  ),
);
const limits = { maxRequests: whole(0, 1_000_000), maxReadBytes: bandwidth, maxWriteBytes: bandwidth };
export const limitFields = ['maxRequests', 'maxReadBytes', 'maxWriteBytes'] as const;
const namespaces = v.optional(
  v.pipe(
    v.array(
      v.pipe(text, v.regex(namespacePattern, 'must be a namespace such as team or lab-*, without a slash or space')),
    ),
    v.maxLength(1000),
  ),
);
const edgeGrant = { name: text, buckets: v.array(bucket) };
const warmup = { bucket, prefix: text, action: v.picklist(['pin', 'check', 'evict']) };
const backupLocation = { url: v.optional(path), secret: maybeText };
const snapshotChoice = { snapshot: maybeText, atMs: v.optional(v.number()), series: maybeText };

/** Each operation is called as `POST /v1/<name>` with its input as JSON. Its action in policies is `admin:<name>`. */
export const operations: { readonly [Name in OperationName]: Operation<InputOf<Name>> } = {
  status: { ...read, summary: 'Say whether the data is safe, and show volumes, nodes, links and jobs', input: {} },
  traffic: { ...read, summary: 'Show the S3 requests and bytes of this node in the last hour', input: {} },
  createConsoleLink: {
    ...change,
    summary: 'Create a link that signs in to the web console once, as the root key',
    input: { minutes: whole(1, 1440) },
    needsAdministrator: true,
  },

  addVolume: {
    ...change,
    summary: 'Add a volume',
    input: { path, weight, domain: v.optional(domain), kind: v.optional(kind), allowUnbalanced: flag, force: flag },
    needsAdministrator: true,
  },
  setVolume: {
    ...change,
    summary: 'Change the weight or the kind of storage of a volume',
    input: { volume, kind: v.optional(kind), weight, force: flag },
  },
  reweightVolumes: {
    ...change,
    summary: 'Make the weights of the volumes proportional to their capacities',
    input: { volume: v.optional(volume) },
  },
  drainVolume: { ...job, summary: 'Move all blocks of a volume to other volumes', input: { volume, force: flag } },
  retireVolume: {
    ...job,
    summary: 'Stop using a volume, and restore its blocks from other copies',
    input: { volume, force: flag },
  },
  replaceVolume: {
    ...job,
    summary: 'Replace a volume with a new one',
    input: { volume, path: v.optional(path), force: flag },
    needsAdministrator: ['path'],
  },
  forgetVolume: { ...job, summary: 'Remove a drained, retired or lost volume', input: { volume } },
  healVolume: { ...job, summary: 'Find and restore missing copies', input: { volume: v.optional(volume) } },
  scrub: { ...job, summary: 'Verify every copy, and repair damaged ones', input: { deep: flag } },
  followJob: { ...list, summary: 'Report the progress of a job', input: { job: text } },

  drainNode: { ...job, summary: 'Move all copies away from a node', input: { node: text, undo: flag, force: flag } },
  replaceNode: { ...job, summary: 'Replace a node with another one', input: { node: text, by: text, force: flag } },
  forgetNode: { ...job, summary: 'Restore the copies of a node that is down, and remove it', input: { node: text } },
  estimateNodeChange: {
    ...read,
    summary: 'Say what draining, replacing or forgetting a node would move',
    input: { change: v.picklist(['drain', 'replace', 'forget']), node: text, by: maybeText, undo: flag, force: flag },
  },
  setMaintenance: {
    ...change,
    summary: 'Keep the site from giving up nodes',
    input: { node: maybeText, isOn: flag, force: flag },
  },
  checkStop: { ...read, summary: 'Say whether the site can do without this node now', input: {} },
  listBackends: { ...read, summary: 'List the nodes with the addresses and weights for load balancers', input: {} },
  formatLevel: { ...change, summary: 'Show or raise the format level', input: { enable: flag } },

  cachedObject: {
    ...change,
    summary: 'Check, load, pin or evict an object in the cache tiers',
    input: { bucket, key: text, action: v.picklist(['check', 'load', 'pin', 'evict']) },
  },
  lostObjects: { ...list, summary: 'List the versions that have a block without an intact copy', input: {} },
  listConflicts: {
    ...list,
    summary: 'List concurrent writes to multi-primary buckets',
    input: { bucket: v.optional(bucket), prefix: maybeText },
  },
  locateObjects: {
    ...read,
    summary: 'List objects with their bytes on each node and in each zone; also needs s3:ListBucket',
    input: { bucket, prefix: text, after: maybeText, limit: whole(1, maxPageVersions) },
  },
  measureSharing: {
    ...read,
    summary: 'Compare the size of the objects under a prefix with their distinct bytes; also needs s3:ListBucket',
    input: { bucket, prefix: text, countAtMost: whole(1) },
  },
  objectLocations: { ...list, summary: 'Show where the copies of an object are', input: version },
  verifyObject: { ...list, summary: 'Read and verify every copy of an object', input: version },

  createBucket: {
    ...change,
    summary: 'Create a bucket',
    input: { bucket, copies, erasure: maybeText, expireDays: whole(1, 36_500), ...bucketSettings },
  },
  listBuckets: {
    ...read,
    summary: 'List the buckets with their settings and sizes',
    input: { withoutCounting: flag, countAtMost: whole(1), prefix: maybeText, after: maybeText, limit: whole(1) },
  },
  setBucket: {
    ...change,
    summary: 'Change the settings of a bucket',
    input: { bucket, ...bucketSettings, force: flag, acceptMissing: flag },
  },
  placeBucket: {
    ...job,
    summary: 'Change the copies or the erasure code of a bucket, or move it to other kinds of volumes',
    input: { bucket, placement: maybeText, copies, erasure: maybeText, cold: flag, force: flag },
  },
  setQuota: { ...change, summary: 'Set or remove the quota of a bucket', input: { bucket, bytes: whole(0) } },
  listHubNamespaces: { ...read, summary: 'List which namespaces of a hub are local', input: { bucket } },
  setHubNamespaces: {
    ...change,
    summary: 'Declare which namespaces of a hub are local, and whether users may add namespaces',
    input: { bucket, local: namespaces, upstream: namespaces, forget: namespaces, isRestricted: flag, force: flag },
  },
  explainLifecycle: {
    ...list,
    summary: 'List what lifecycle rules would delete',
    input: { bucket, configuration: maybeText, withinMs: whole(0) },
  },
  removeBucket: { ...change, summary: 'Delete an empty bucket', input: { bucket } },
  forkBucket: {
    ...job,
    summary: 'Create a bucket with the objects under a prefix; also needs the S3 permissions to copy them',
    input: { bucket, prefix: text, name: bucket, isReadOnly: flag },
  },
  removeFork: { ...job, summary: 'Delete a read-only fork with its objects', input: { bucket, force: flag } },

  replicateBucket: {
    ...change,
    summary: 'Change how a bucket is replicated',
    input: {
      bucket,
      sites: v.optional(v.array(text)),
      isMultiPrimary: flag,
      standby: maybeText,
      readsLatest: flag,
      failsOverAutomatically: flag,
      keepsLostStandby: flag,
      force: flag,
    },
  },
  listReplication: { ...read, summary: 'List the replicated buckets with their links', input: {} },
  previewTakeOver: { ...read, summary: 'Say what a failover of a bucket would do and lose', input: { bucket } },
  takeOverBucket: {
    ...change,
    summary: 'Make this site the home of a bucket',
    input: { bucket, force: flag, abortsUploads: flag },
  },
  failOver: {
    ...job,
    summary: "Move a site's buckets, targets and edges and the group's home to other sites",
    input: { from: text, force: flag, dryRun: flag, planId: maybeText },
    // The call acts in other sites, and makes this server write to the places of targets.
    needsAdministrator: true,
  },
  failBack: {
    ...job,
    summary: 'Rejoin the buckets of this site, and take back what a failover has moved away',
    input: { stay: flag, force: flag, dryRun: flag, planId: maybeText },
    needsAdministrator: true,
  },
  stopReplicating: { ...change, summary: 'End the replication of a bucket', input: { bucket, force: flag } },
  rejoinBucket: { ...job, summary: "Make this site's replica equal to the home's bucket", input: { bucket } },
  handleUnreplicated: {
    ...job,
    summary: 'List or discard the writes that a rejoin has set aside',
    input: {
      bucket: v.optional(bucket),
      prefix: maybeText,
      action: v.picklist(['list', 'discard']),
      force: flag,
    },
    // Only the root key may read these writes.
    needsAdministrator: true,
  },
  undoDeletes: {
    ...job,
    summary: 'Bring back deleted versions, and their bucket if it was deleted; also needs s3:ListBucket',
    input: { bucket, prefix: text, sinceMs: v.number(), into: v.optional(bucket), onlyExisting: flag, dryRun: flag },
    needsAdministrator: ['into'],
  },
  forgetDeleted: {
    ...change,
    summary: 'Give up the deleted versions that this site keeps; also needs s3:ListBucket',
    input: { bucket, prefix: text, onlyExisting: flag, dryRun: flag },
  },
  acceptDeletion: { ...change, summary: 'End the report of a mass deletion', input: { bucket } },
  verifySites: {
    ...job,
    summary: 'Compare replicas with their homes, and repair the differences on request',
    input: { site: maybeText, bucket: v.optional(bucket), repair: flag },
    // The result names objects of any bucket.
    needsAdministrator: true,
  },

  addTarget: {
    ...change,
    summary: 'Copy a bucket continuously to an S3 service, HDFS or a directory',
    input: {
      name: targetName,
      bucket,
      prefix: maybeText,
      url: path,
      deletes: flag,
      overwrites: flag,
      plainText: flag,
      bytesPerSecond: whole(1024),
    },
    needsAdministrator: true,
  },
  listTargets: { ...read, summary: 'List the foreign targets with their watermarks', input: {} },
  listUncopied: { ...list, summary: 'List the objects that cannot be copied to a target', input: { name: text } },
  limitTarget: {
    ...change,
    summary: 'Limit the bandwidth to a target',
    input: { name: text, bytesPerSecond: whole(1024) },
  },
  scanTarget: { ...change, summary: 'Compare every object with a target again', input: { name: text } },
  removeTarget: { ...change, summary: 'Stop copying to a target', input: { name: text } },

  createBackup: {
    ...job,
    summary: 'Take a snapshot of the store',
    input: { ...backupLocation, newRepository: flag },
    needsAdministrator: ['url', 'secret'],
  },
  listBackups: { ...read, summary: 'List the snapshots', input: backupLocation, needsAdministrator: ['url'] },
  listSnapshotBuckets: {
    ...read,
    summary: 'List the buckets that can be restored from a snapshot',
    input: { snapshot: text },
  },
  verifyBackup: {
    ...job,
    summary: 'Check that a snapshot can be restored',
    input: { ...snapshotChoice, percent: v.optional(v.pipe(v.number(), v.minValue(0), v.maxValue(100))) },
  },
  pruneBackups: {
    ...job,
    summary: 'Remove the snapshots that the retention does not keep',
    input: { ...backupLocation, dryRun: flag, force: flag },
    needsAdministrator: ['url', 'secret', 'force'],
  },
  restoreBackup: {
    ...job,
    summary: 'Restore objects into a new bucket, or the whole store with its access keys',
    input: {
      ...backupLocation,
      ...snapshotChoice,
      bucket: v.optional(bucket),
      prefix: maybeText,
      into: v.optional(bucket),
    },
    needsAdministrator: true,
  },
  cancelRestore: {
    ...change,
    summary: 'Stop the restore into a bucket, or that of the whole store',
    input: { bucket: v.optional(bucket) },
    needsAdministrator: true,
  },

  createKey: {
    ...change,
    summary: 'Create an access key',
    input: {
      name: text,
      policy,
      parent: maybeText,
      accessKeyId: maybeText,
      secretAccessKey: maybeText,
      enabled: flag,
      ...limits,
    },
    // Roles and policies name keys by their ids, so whoever chooses an id could get the rights of a deleted key.
    needsAdministrator: [...limitFields, 'accessKeyId', 'secretAccessKey'],
  },
  listKeys: { ...read, summary: 'List the access keys with their policies, but without secrets', input: {} },
  setKey: {
    ...change,
    summary: 'Change the policy or the limits of an access key, or disable or enable it',
    input: { accessKeyId: text, policy: v.optional(policy), enabled: flag, ...limits },
    needsAdministrator: limitFields,
  },
  removeKey: { ...change, summary: 'Delete an access key and the keys under it', input: { accessKeyId: text } },
  replaceRootKey: {
    ...change,
    summary: 'Replace the root key and the secret between nodes at the next start',
    input: { secretAccessKey: maybeText, keepAdminKeys: flag },
    needsAdministrator: true,
  },

  createRole: {
    ...change,
    summary: 'Create a role, which is used through temporary credentials',
    input: { name: text, policy, ...trust, ...limits },
    needsAdministrator: true,
  },
  listRoles: { ...read, summary: 'List the roles with their policies, and who may assume them', input: {} },
  setRole: {
    ...change,
    summary: 'Change a role, disable or enable it, or end its sessions',
    input: { name: text, policy: v.optional(policy), ...trust, ...limits, enabled: flag, endSessions: flag },
    needsAdministrator: true,
  },
  removeRole: { ...change, summary: 'Delete a role', input: { name: text }, needsAdministrator: true },

  rewrapKeys: { ...job, summary: 'Wrap the keys of all encrypted objects with the current keys', input: {} },

  inviteSite: {
    ...change,
    summary: 'Invite a site to the group',
    input: { name: text, as: maybeText, replace: flag, force: flag },
    needsAdministrator: true,
  },
  joinSite: { ...change, summary: 'Join a group of sites', input: { invitation: text }, needsAdministrator: true },
  listSites: { ...read, summary: 'List the sites of the group', input: {} },
  removeSite: { ...change, summary: 'Remove a site from the group', input: { name: text, force: flag } },
  takeOverGroup: { ...change, summary: 'Make this site the home of its group', input: { force: flag, dryRun: flag } },
  leaveGroup: { ...change, summary: 'Leave the group', input: { force: flag } },
  protectSites: {
    ...change,
    summary: "Make two sites the standby of each other's buckets",
    input: { sites: v.optional(v.array(text)), stop: flag, force: flag },
  },
  limitSite: { ...change, summary: 'Limit the bandwidth to a site', input: { name: text, bytesPerSecond: whole(0) } },

  addEdge: { ...change, summary: 'Let an edge read buckets', input: edgeGrant, needsAdministrator: true },
  setEdge: {
    ...change,
    summary: 'Change the buckets of an edge',
    input: { ...edgeGrant, force: flag },
    needsAdministrator: true,
  },
  removeEdge: { ...change, summary: 'Revoke an edge', input: { name: text } },
  warmEdgeFromSite: {
    ...job,
    summary: 'Pin, check or unpin objects in an edge of this site; also needs s3:ListBucket',
    input: { name: text, ...warmup, machines: names },
  },
  statusAtEdge: { ...read, summary: 'Show the link, the cache and the pins; only an edge accepts this', input: {} },
  warmEdge: {
    ...job,
    summary: 'Pin, check or evict objects; only an edge accepts this',
    input: warmup,
  },

  acceptOldCatalog: { ...change, summary: 'Make a catalog that was restored from an old copy current', input: {} },
  takeVolumes: {
    ...change,
    summary: 'Take the volumes in storage engines that were used with another copy of the catalog',
    input: { otherSiteIsGone: flag },
    needsAdministrator: true,
  },
  confirmDate: {
    ...change,
    summary: 'Accept the system clock for lifecycle rules and retention',
    input: { date: v.pipe(text, v.description("Today's date, as YYYY-MM-DD.")) },
    needsAdministrator: true,
  },
  verifyCatalog: { ...list, summary: 'Verify the catalog and its copies', input: { journalsOnly: flag } },
  rebuildCatalog: { ...job, summary: 'Rebuild the catalog from its journals; a running server refuses', input: {} },
};

export const operationNames = Object.keys(operations) as readonly OperationName[];

/** Returns an entry of the table without the types of its fields, for code that treats all operations alike. */
export function operationOf(name: OperationName): Operation {
  return operations[name] as Operation;
}
