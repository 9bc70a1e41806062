/**
 * Selects the names of the features that docs/features.md marks as stable. When a feature becomes stable, give it an
 * entry in `features`, and run `npm run docs:stable`.
 */

/** A subject such as `command status`, and one of its members such as `--json`. */
export type Name = readonly [subject: string, member: string];

type Kind = 'commands' | 'options' | 'operations' | 'statusFields' | 'sharedFields' | 'errors' | 'statusCodes';

/** Each list is separated by commas, and a `*` stands for any text. A flag is stable if its command is stable, too. */
const features: Readonly<Record<string, Partial<Record<Kind, string>>>> = {
  'one server: the S3 API, access keys, volumes, verification and repair': {
    commands: `
      dev, serve, config show, doctor, status, follow, scrub, volume *, object *, catalog verify,
      bucket create, bucket ls, bucket set, bucket versioning, bucket rm, key create, key ls, key set, key rm,
      mb, rb, ls, cat, rm`,
    options: `
      dir, config, json, details, origin, yes, log-level, listen, host-domains, region, signature-v2, drain-timeout,
      root-access-key-id, root-secret-key, root-secret-key-file, policy, parent, disable, enable,
      volumes, replicas, block-bytes, memory-bytes, weight, domain, allow-unbalanced,
      verify-reads, scrub-period, collect-period, keep-deleted, lost-after, repair-rate,
      copies, write-quorum, md5-etags, endpoint, recursive, versions, old-versions, version-id`,
    operations: `
      status, followJob, scrub, *Volume, reweightVolumes, objectLocations, lostObjects, verifyObject, verifyCatalog,
      createBucket, listBuckets, setBucket, removeBucket, createKey, listKeys, setKey, removeKey`,
    statusFields: `
      state, safety, summary, issues, problems, warnings, version, storeId, endpoint, startedAtMs,
      copies, writeQuorum, volumes, catalog, jobs, lost, underReplicatedBlocks`,
    errors: `
      access.*, block.*, catalog.*, disk.*, format.*, journal.*, request.*, volume.*, write.*, already_exists, bug,
      busy, closed, conflict, not_empty, not_found, not_serving, precondition_failed, read_only, timeout, unsupported`,
    statusCodes: `
      volume.full, volume.lost, volume.offline, volume.too_few, volume.unbalanced, data.lost, data.searching,
      catalog.disk_full, catalog.few_journals, catalog.journal_failed, catalog.one_journal, catalog.read_only`,
  },
  'several nodes': {
    commands: `
      node ls, node drain, node replace, node forget, node maintenance, node wait,
      catalog restore, catalog accept-old, catalog take-volumes`,
    options: `
      catalog, node-name, zone, rack, node-listen, node-address, node-lost-after, encrypt-blocks,
      catalog-copy-period, other-site-is-gone, undo, timeout, dry-run, force`,
    operations: `
      drainNode, replaceNode, forgetNode, estimateNodeChange, setMaintenance, checkStop,
      acceptOldCatalog, takeVolumes`,
    statusFields: 'node, nodes, database, survives, isRebalancing, oldCatalog, catalogCopies',
    sharedFields: 'node, ofNode, member',
    errors: 'node.*, kv.*',
    statusCodes: `
      node.down, node.unreachable, node.lost, node.left_out, node.labels, node.clock, node.cloned,
      node.settings_differ, volume.withheld, catalog.quota, catalog.member_down, catalog.damaged,
      catalog.member_damaged, catalog.no_redundancy, catalog.short_url, catalog.old, catalog.copy_failed`,
  },
  'managed etcd': {
    commands: 'node init, node join, node invite, node reconnect, catalog replace-etcd',
    options: 'no-start, lost, force',
    sharedFields: 'managed',
    statusCodes: 'node.not_started, catalog.slow_disk, catalog.foreign_member',
  },
  'erasure coding': {
    commands: 'bucket placement',
    options: 'erasure, deep, force',
    operations: 'placeBucket',
    statusFields: 'classes',
    sharedFields: 'erasure, fragment, deep',
  },
  TLS: {
    options: 'tls, tls-names, tls-cert, tls-key, tls-client-ca, client-cert, client-key',
  },
  'replication between sites': {
    commands: 'site invite, site join, site ls, site rm, site leave, site limit, bucket replicate, wait',
    options: `
      site-listen, site-address, max-log-changes, max-log-bytes, differences,
      as, replace, sites, reads, no-wait, stop, timeout, force`,
    operations: `
      inviteSite, joinSite, listSites, removeSite, leaveGroup, limitSite,
      replicateBucket, listReplication, stopReplicating`,
    statusFields: 'replication, group, dropped',
    sharedFields: 'site, sites, isDisabledOnlyHere',
    errors: 'site.*',
    statusCodes: `
      site.unreachable, site.home_unreachable, site.duplicate, site.removed, site.failed, site.clock,
      replication.stopped, replication.behind, replication.backlog_*, replication.home_*, replication.dropped`,
  },
};

/** Features add these fields to the operations of others. Such a field is stable only if a feature above lists it. */
const sharedFields = anyOf(`
  erasure, fragment, deep, placement, engineCopies, expireDays, quotaBytes, pendingQuotaBytes, objectLock,
  encryption, neededKeys, missingKeys, limits, maxRequests, maxReadBytes, maxWriteBytes,
  node, ofNode, member, managed, backend, space, site, sites, isDisabledOnlyHere, standby, formerHome,
  isMultiPrimary, writers, failsOverAutomatically, verifications, edge, target, webhook`);

function anyOf(list: string): RegExp {
  const patterns = list.split(',').map((name) => name.trim().replaceAll('.', '\\.').replaceAll('*', '.*'));
  return new RegExp(`^(${patterns.join('|')})$`);
}

function stable(kind: Kind): RegExp {
  return anyOf(
    Object.values(features)
      .flatMap((feature) => feature[kind] ?? [])
      .join(),
  );
}

function isStableField(field: string): boolean {
  return !sharedFields.test(field) || stable('sharedFields').test(field);
}

export function isStable([subject, member]: Name): boolean {
  const [, kind = '', name = ''] = /^(status code|\w+) (.*)$/.exec(subject) ?? [];
  switch (kind) {
    case 'command':
      return stable('commands').test(name) && stable('options').test(member.replace('--', ''));
    case 'option':
      return stable('options').test(name.replace('COPYSET_', '').replaceAll('_', '-').toLowerCase());
    case 'operation':
      return stable('operations').test(name) && isStableField(member);
    case 'result':
      return isStableResult(`${name}.${member}`);
    case 'error':
      return stable('errors').test(name);
    case 'status code':
      return stable('statusCodes').test(name);
    default:
      throw new Error(`"${subject}" is an unknown kind of name; add it to isStable`);
  }
}

/** A path looks like `status.volumes[].name=string`. */
function isStableResult(path: string): boolean {
  const [operation = '', ...fields] = path.replaceAll(/\[\]|=.*/g, '').split('.');
  if (operation === 'status' && !stable('statusFields').test(fields[0] ?? '')) return false;
  return stable('operations').test(operation) && fields.every(isStableField);
}
