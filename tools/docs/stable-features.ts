/**
 * Selects the names of the features that docs/features.md marks as stable: the S3 API, access keys, the volumes of
 * one server, and their verification and repair. When a feature becomes stable, add its names here.
 */

/** A subject such as `command status`, and one of its members such as `--json`. */
export type Name = readonly [subject: string, member: string];

/** Matches the names in a list that is separated by commas. A `*` stands for any text. */
function anyOf(list: string): RegExp {
  const patterns = list.split(',').map((name) => name.trim().replaceAll('.', '\\.').replaceAll('*', '.*'));
  return new RegExp(`^(${patterns.join('|')})$`);
}

const commands = anyOf(`
  dev, serve, config show, doctor, status, follow, scrub, volume *, object *, catalog verify,
  bucket create, bucket ls, bucket set, bucket versioning, bucket rm, key create, key ls, key set, key rm,
  mb, rb, ls, cat, rm`);

const options = anyOf(`
  dir, config, json, details, origin, yes, log-level, listen, host-domains, region, signature-v2, drain-timeout,
  root-access-key-id, root-secret-key, root-secret-key-file, policy, parent, disable, enable,
  volumes, replicas, name-hash, block-bytes, memory-bytes, weight, domain, allow-unbalanced,
  verify-reads, scrub-period, collect-period, keep-deleted, lost-after, repair-rate,
  copies, write-quorum, md5-etags, endpoint, recursive, versions, old-versions, version-id`);

const operations = anyOf(`
  status, followJob, scrub, *Volume, reweightVolumes, objectLocations, lostObjects, verifyObject, verifyCatalog,
  createBucket, listBuckets, setBucket, removeBucket, createKey, listKeys, setKey, removeKey`);

const statusFields = anyOf(`
  state, safety, summary, issues, problems, warnings, version, storeId, endpoint, startedAtMs,
  copies, writeQuorum, volumes, catalog, jobs, lost, underReplicatedBlocks`);

/** Other features add these fields to the inputs and results of stable operations. */
const unstableFields = anyOf(`
  erasure, fragment, deep, placement, engineCopies, expireDays, quotaBytes, objectLock, encryption,
  limits, maxRequests, maxReadBytes, maxWriteBytes, node, ofNode, member, space, site, sites, isDisabledOnlyHere,
  edge, target, webhook`);

const errors = anyOf(`
  access.*, block.*, catalog.*, disk.*, format.*, journal.*, request.*, volume.*, write.*, already_exists, bug, busy,
  closed, conflict, not_empty, not_found, not_serving, precondition_failed, read_only, timeout, unsupported`);

const statusCodes = anyOf(`
  volume.full, volume.lost, volume.offline, volume.too_few, volume.unbalanced, data.lost, data.searching,
  catalog.disk_full, catalog.few_journals, catalog.journal_failed, catalog.one_journal, catalog.read_only`);

export function isStable([subject, member]: Name): boolean {
  const [, kind = '', name = ''] = /^(status code|\w+) (.*)$/.exec(subject) ?? [];
  switch (kind) {
    case 'command':
      return commands.test(name) && options.test(member.replace('--', ''));
    case 'option':
      return options.test(name.replace('COPYSET_', '').replaceAll('_', '-').toLowerCase());
    case 'operation':
      return operations.test(name) && !unstableFields.test(member);
    case 'result':
      return isStableResult(`${name}.${member}`);
    case 'error':
      return errors.test(name);
    case 'status code':
      return statusCodes.test(name);
    default:
      throw new Error(`"${subject}" is an unknown kind of name; add it to isStable`);
  }
}

/** A path looks like `status.volumes[].name=string`. */
function isStableResult(path: string): boolean {
  const [operation = '', ...fields] = path.replaceAll(/\[\]|=.*/g, '').split('.');
  if (operation === 'status' && !statusFields.test(fields[0] ?? '')) return false;
  return operations.test(operation) && !fields.some((field) => unstableFields.test(field));
}
