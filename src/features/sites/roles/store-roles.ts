/**
 * Stores new roles. The same commit deletes every position, report and log that the new roles make invalid. Writes and
 * links expect the bucket's record, so that commit also fences all work that began under the old roles.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../../store/catalog/records/bucket.ts';
import { logHeadKey } from '../../../store/catalog/records/bucket-log.ts';
import type { BucketSites, SiteRoles } from '../../../store/catalog/records/bucket-sites.ts';
import {
  isReplicated,
  isWriter,
  linkCodec,
  linkKey,
  linkReportCodec,
  linkReportKey,
  noReport,
  type ReplicatedBucket,
  readersOf,
  sitesOf,
  sourcesOf,
} from '../../../store/catalog/replicated.ts';
import { asRead, readRecord, type Stored, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit, Kv, Put } from '../../../store/kv/kv.ts';
import { assertTransition } from '../protocol/core/invariants.ts';
import {
  adoptRoles,
  compareRoles,
  hasSameSiteRole,
  haveSameEpoch,
  haveSameHome,
  haveSameRoles,
  type Transition,
  ticketOf,
  whenLeftOut,
  whenRestored,
} from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { BucketName } from '../protocol/messages.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { dropCopiesFor } from './drop-copies.ts';

/** `also` is committed together with the transition. */
type Planned = Transition & { readonly also?: Commit };
type Plan = (bucket: BucketRecord) => Planned | undefined | Promise<Planned | undefined>;

/**
 * Reads the bucket with this name and id. Resolves with undefined if it was deleted, even if its name is in use again.
 */
export async function findSame(kv: Kv, { name, id }: BucketName, options: CallOptions) {
  const stored = await readRecord(kv, bucketCodec, bucketKey(name), options);
  return stored?.record.id === id ? stored : undefined;
}

/** Reads the bucket again. Rejects with `conflict` unless `hasSameSiteRole` holds for the old and the new record. */
export async function findUnchanged(kv: Kv, bucket: ReplicatedBucket, options: CallOptions) {
  const stored = await findSame(kv, bucket, options);
  if (stored === undefined || !hasSameSiteRole(bucket.sites, stored.record.sites)) throw rolesChanged(bucket.name);
  return stored as Stored<ReplicatedBucket>;
}

/** Commits what `plan` returns for the current record, and resolves with the record as it is afterwards. */
export async function storeSites(deps: SiteDependencies, name: BucketName, plan: Plan, options: CallOptions) {
  const { kv } = deps.context;
  const attempt = async () => {
    const stored = await findSame(kv, name, options);
    if (stored === undefined)
      throw new CopysetError('not_found', `bucket ${name.name} was deleted`, { details: { what: 'bucket' } });
    const planned = await plan(stored.record);
    const after = planned === undefined ? stored.record : { ...stored.record, sites: planned.sites };
    const commit = planned === undefined ? {} : await planTransition(deps, stored, planned, options);
    return { commit, value: { before: stored.record, after } };
  };
  const { before, after } = await transact(kv, attempt, options);
  if (after === before) return after;
  logTransition(deps, before, after.sites as BucketSites);
  deps.onNewRoles();
  return after;
}

/** Works like `storeSites`, but rejects with `conflict` if this site's role has changed since `bucket` was read. */
export function changeSites(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  plan: (sites: BucketSites) => ReturnType<Plan>,
  options: CallOptions,
): Promise<ReplicatedBucket> {
  const ifUnchanged: Plan = ({ sites }) => {
    if (sites === undefined || !hasSameSiteRole(bucket.sites, sites)) throw rolesChanged(bucket.name);
    return plan(sites);
  };
  return storeSites(deps, bucket, ifUnchanged, options) as Promise<ReplicatedBucket>;
}

/** Adopts the roles that another site has sent, if they are newer. Resolves with the bucket's record. */
export async function adoptNewerRoles(
  deps: SiteDependencies,
  own: BucketRecord,
  heard: SiteRoles,
  options: CallOptions,
) {
  if (own.sites !== undefined && haveSameRoles(own.sites, heard)) return own;
  const { kv, random } = deps.context;
  const plan: Plan = async (bucket) => {
    if (!isReplicated(bucket)) return whenForgotten(deps, bucket, heard, options);
    const { sites } = bucket;
    if (sites.lineage !== heard.lineage) return undefined;
    if (!sitesOf(heard).includes(sites.self) || heard.replicas.length === 0)
      return whenLeftOut(sites, heard, newId(random));
    const key = linkKey(bucket.id, sites.home);
    const link = await readRecord(kv, linkCodec, key, options);
    const transition = adoptRoles(sites, heard, link?.record);
    // Under a new home, the link's position decides whether this site may continue, so the commit must expect the link.
    // Under the same home, the commit ignores the link, because a busy link changes all the time and would make the
    // commit fail.
    const restsOnLink = heard.writers === undefined && !haveSameHome(heard, sites);
    return transition && { ...transition, also: { expect: restsOnLink ? [asRead(key, link)] : [] } };
  };
  return await storeSites(deps, own, plan, options);
}

/**
 * Returns the transition for a bucket that is not replicated here, although `heard` names this site as its home. If
 * this site has no roles, or older roles of the same lineage, it was restored from a time without replication.
 */
async function whenForgotten(deps: SiteDependencies, { sites }: BucketRecord, heard: SiteRoles, options: CallOptions) {
  const self = (await deps.readGroup(options))?.self;
  if (self?.name !== heard.home || heard.replicas.length === 0) return undefined;
  if (sites !== undefined && (sites.lineage !== heard.lineage || compareRoles(heard, sites) <= 0)) return undefined;
  return whenRestored({ ...heard, self: self.name, selfNumber: self.number });
}

/** Records that another site has seen changes which this site has forgotten. */
export async function noteRestored(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  await changeSites(deps, bucket, whenRestored, options);
}

/** Returns the commit that stores the transition, and that adapts the links, the reports and the log to it. */
async function planTransition(
  deps: SiteDependencies,
  stored: Stored<BucketRecord>,
  { also = {}, ...transition }: Planned,
  options: CallOptions,
): Promise<Commit> {
  const { record } = stored;
  const { sites: after, rejoins } = transition;
  assertTransition(record.sites, transition);
  // An incomplete copy that goes on alone must not pass for the fork that a checkpoint names.
  const fork = record.sites?.isIncomplete === true && after.replicas.length === 0 ? undefined : record.fork;
  const value = bucketCodec.encode({ ...record, sites: after, fork, inheritedRoles: undefined });
  const put: Put[] = [{ key: stored.key, value }, ...(also.put ?? [])];
  const expect = [unchanged(stored), ...(also.expect ?? []), ...(await dropCopiesFor(deps, record, after, options))];
  const fromHome = linkKey(record.id, after.home);
  if (rejoins === true) {
    const rejoin = { isRunning: true, setAside: 0, undoneDeletes: 0 };
    const token = newId<string>(deps.context.random);
    put.push({ key: fromHome, value: linkCodec.encode({ token, appliedOfNext: 0, rejoin }) });
  }
  const before = record.sites;
  const hasNewHome = before !== undefined && before.home !== after.home && after.replicas.length > 0;
  // Without writers, the new home continues the old home's log, and a replica carries its position over to that log.
  const continuesLog = hasNewHome && after.writers === undefined && transition.startsOver !== true;
  if (continuesLog) {
    const link = await deps.context.kv.get(linkKey(record.id, before.home), options);
    if (after.home === after.self) put.push(...(await continueLog(deps, { ...record, sites: after }, before, options)));
    else if (link !== undefined && before.home !== before.self) put.push({ key: fromHome, value: link.value });
  }
  const isPut = (key: Uint8Array) => put.some((each) => equalBytes(each.key, key));
  return { expect, put, delete: outdatedKeys(record, transition).filter((key) => !isPut(key)), isEssential: true };
}

/**
 * Returns the records of a new home's log. The log begins at the position that this site had in the old home's log, so
 * replicas at that position need no scan. Each replica gets a report with that position, which keeps the log from being
 * trimmed before the replica has asked for it.
 */
async function continueLog(
  deps: SiteDependencies,
  { id, sites }: ReplicatedBucket,
  before: SiteRoles,
  options: CallOptions,
) {
  const { inherited, self, replicas } = sites;
  if (inherited === undefined) return [];
  const report = { ...noReport, siteNumber: 0, applied: inherited, contactMs: Math.floor(deps.wallMs()) };
  // After a forced failover, the old home starts over, so the log need not be kept for it.
  const mayContinue = replicas.filter((site) => site !== before.home || haveSameEpoch(before, sites));
  return [
    await deps.writer.planStart(id, inherited, options),
    ...mayContinue.map((to) => ({
      key: linkReportKey(id, { from: self, to }),
      value: linkReportCodec.encode({ ...report, site: to }),
    })),
  ];
}

/**
 * Returns the keys of the links, the reports and the log head that the transition makes invalid. Such a record stays
 * only if its link or log exists both before and after the transition, and continues the same history.
 */
function outdatedKeys({ id, sites: before }: BucketRecord, { sites: after, startsOver }: Transition): Uint8Array[] {
  const { self } = after;
  const sources = before === undefined ? [] : sourcesOf(before);
  const readers = before === undefined ? [] : readersOf(before);
  const stays = (site: string, earlier: readonly string[], later: readonly string[]) =>
    startsOver !== true && earlier.includes(site) && later.includes(site);
  // A site gets a new ticket each time it becomes a writer, and then begins a new log, so this site's position in its
  // old log is useless. A home that had no ticket before continues its log.
  const hasNewLog = (site: string) => {
    const ticket = before && ticketOf(before, site);
    return ticket !== undefined && ticket !== ticketOf(after, site);
  };
  const oldSources = [...new Set([...sources, ...sourcesOf(after)])].filter(
    (site) => !stays(site, sources, sourcesOf(after)) || hasNewLog(site),
  );
  const oldReaders = [...new Set([...readers, ...readersOf(after)])].filter(
    (site) => !stays(site, readers, readersOf(after)),
  );
  // Only a log that was in use until now may continue. A head from an earlier time would hide a gap: for example,
  // removals leave no tombstones while a bucket is not replicated.
  const hadLog = before !== undefined && (readers.length > 0 || isWriter(before));
  const keepsLog = hadLog && startsOver !== true;
  return [
    ...oldSources.flatMap((from) => [linkKey(id, from), linkReportKey(id, { from, to: self })]),
    ...oldReaders.map((to) => linkReportKey(id, { from: self, to })),
    ...(keepsLog ? [] : [logHeadKey(id)]),
  ];
}

function logTransition(
  { log }: SiteDependencies,
  { name: bucket, sites: before }: BucketRecord,
  after: BucketSites,
): void {
  const { home, epoch, hold, replicas } = after;
  if (hold === 'restored' && before?.hold !== hold)
    log.error('This site has forgotten changes of a bucket, and serves no requests for it.', { bucket });
  else if (after.dropped !== undefined)
    log.warn('A bucket is read-only, because it is no longer replicated to this site.', { bucket });
  else if (before !== undefined && before.home !== home && replicas.length > 0)
    log.warn('A bucket has a new home.', { bucket, home, epoch, formerHome: before.home });
  else if (before?.ticket !== undefined && after.isIncomplete === true)
    log.warn('This site accepts no writes to a bucket until it has compared its copy with the home.', { bucket });
}
