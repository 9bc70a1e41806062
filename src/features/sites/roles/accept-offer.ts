/** Creates this site's copy of a bucket that its home offers. */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { orRun } from '../../../contracts/admin/advice.ts';
import { checkBucketName } from '../../../contracts/s3/names.ts';
import { findPlaceholder, isEmpty, planNewBucket, removePlaceholder } from '../../../store/catalog/buckets.ts';
import { findPredecessor } from '../../../store/catalog/kept.ts';
import {
  type BucketRecord,
  bucketCodec,
  bucketKey,
  sharedSettings,
  storedAs,
} from '../../../store/catalog/records/bucket.ts';
import { isReplicated, linkKey, linkReportKey, sitesOf } from '../../../store/catalog/replicated.ts';
import { asRead, readRecord, transact } from '../../../store/catalog/stored.ts';
import type { Peer } from '../peers.ts';
import { onlyRoles, takesBack, ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { independentCopy, nameTaken, replicatedElsewhere } from '../protocol/problems.ts';
import { needsArbiter } from '../replication.ts';
import { adoptNewerRoles } from './store-roles.ts';

export type Offer = {
  readonly bucket: BucketRecord;
  readonly self: Peer;
  readonly from: string;
  readonly onlyChecks?: boolean;
  readonly force?: boolean | undefined;
};

/**
 * Creates the replica, or takes back a dropped copy. An independent copy of the same bucket may be in use, so it
 * becomes a replica again only if it is empty or with `force`. Its scan stops if it has versions of its own. Rejects
 * with `already_exists` if another bucket than a placeholder has the name.
 */
export async function acceptOffer(deps: SiteDependencies, offer: Offer, options: CallOptions): Promise<void> {
  const { bucket: offered, self, from, onlyChecks, force } = offer;
  const { kv } = deps.context;
  const { name, id } = offered;
  checkBucketName(name);
  if (offered.sites?.home !== from || !offered.sites.replicas.includes(self.name))
    throw new CopysetError('site.refused', `Site ${from} offered a bucket that it does not replicate to ${self.name}`);
  const roles = onlyRoles(offered.sites);
  if (roles.failsOverAutomatically === true && roles.standby?.site === self.name && deps.arbiter === undefined)
    throw new CopysetError('request.invalid', `Site ${self.name} has no arbiter. ${needsArbiter}`);
  // If the roles list this site as a writer, the ticket belongs to an earlier copy, whose log is gone.
  const spentTicket = ticketOf(roles, self.name);
  const sites = { ...roles, self: self.name, selfNumber: self.number, spentTicket, isIncomplete: true };
  const placeholder = await findPlaceholder(kv, name, options);
  if (placeholder !== undefined && onlyChecks === true) {
    if (await keepsPlaceholder(deps, offer, options)) throw nameTaken(name, self.name);
    return await requireBelowBucketLimit(deps, self, options);
  }
  if (placeholder !== undefined) await removePlaceholder(kv, placeholder, options);
  const created = await copyOf(deps, offered, placeholder, options);
  const key = bucketKey(name);
  const attempt = async () => {
    const stored = await readRecord(kv, bucketCodec, key, options);
    const own: BucketRecord = stored?.record ?? created;
    const isKnown = own.id === id && isReplicated(own) && own.sites.lineage === roles.lineage;
    if (!isKnown && isReplicated(own)) throw replicatedElsewhere(own);
    if (own.id !== id) throw nameTaken(name, self.name);
    const isWelcome = isKnown || force === true || (own.sites !== undefined && takesBack(roles, own.sites));
    if (!isWelcome && !(await isEmpty(kv, own, options))) throw independentCopy(name, self.name);
    if (!isKnown && onlyChecks === true) await requireBelowBucketLimit(deps, self, options);
    if (isKnown || onlyChecks === true) return { commit: {}, value: own };
    const value = { ...own, ...sharedSettings(offered), sites };
    const stale = sitesOf(roles).flatMap((site) => [
      linkKey(id, site),
      linkReportKey(id, { from: site, to: self.name }),
    ]);
    const count = stored === undefined ? await planNewBucket(kv, id, options) : { expect: [], put: [] };
    const put = [{ key, value: bucketCodec.encode(value) }, ...count.put];
    return { commit: { expect: [asRead(key, stored), ...count.expect], put, delete: stale }, value };
  };
  const bucket = await transact(kv, attempt, options);
  if (onlyChecks === true) return;
  await adoptNewerRoles(deps, bucket, roles, options);
  deps.onNewRoles();
}

/**
 * Returns this site's record for another site's bucket, without roles. Each site chooses how it stores a bucket, so the
 * copy keeps what an operator has set for the placeholder, or for the deleted bucket that returns. A fork is stored
 * like its source, because only then do the two share their blocks.
 */
export async function copyOf(
  { context: { kv, bucketDefaults } }: SiteDependencies,
  bucket: BucketRecord,
  placeholder: BucketRecord | undefined,
  options: CallOptions,
): Promise<BucketRecord> {
  const { name, id, createdAtMs } = bucket;
  const source = bucket.fork && (await readRecord(kv, bucketCodec, bucketKey(bucket.fork.bucket), options))?.record;
  const earlier = placeholder ?? source ?? (await findPredecessor(kv, bucket, options));
  return {
    ...bucketDefaults,
    ...storedAs(earlier ?? bucketDefaults),
    ...sharedSettings(bucket),
    name,
    id,
    createdAtMs,
  };
}

/**
 * Both sites of a protected pair offer their buckets at the same time. If each gave way to the other's placeholder,
 * the name would get two homes. So the site with the lower number keeps its own.
 */
async function keepsPlaceholder(deps: SiteDependencies, { bucket, self, from }: Offer, options: CallOptions) {
  if (bucket.isFromOption !== true || self.number > (bucket.sites?.selfNumber ?? 0)) return false;
  return (await deps.readGroup(options))?.partner === from;
}

export async function requireBelowBucketLimit(
  { context, limits }: SiteDependencies,
  { name }: Peer,
  options: CallOptions,
): Promise<void> {
  if ((await context.buckets.where(isReplicated, options)).length < limits.maxBuckets) return;
  const stop = orRun('`copyset bucket replicate BUCKET --stop`');
  const hint = `use prefixes of fewer buckets, or stop replicating one ${stop}`;
  const problem = `Site ${name} has ${counted(limits.maxBuckets, 'replicated bucket')}, which is the limit`;
  throw new CopysetError('request.too_large', problem, { details: { hint } });
}
