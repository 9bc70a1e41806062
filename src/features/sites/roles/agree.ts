/**
 * Every call about a bucket carries the caller's roles, and is answered only if the other site has the same ones.
 * Whichever of the two has older roles adopts the newer roles first.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplicated, type ReplicatedBucket, sitesOf } from '../../../store/catalog/replicated.ts';
import { ask, isSiteFailure, type Peer, type PeerCallOptions, type Question } from '../peers.ts';
import { haveSameRoles } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { type BucketRequest, readCopies } from '../protocol/messages.ts';
import { haveRolesChanged, homeWasRestored, notShared, rolesChanged } from '../protocol/problems.ts';
import { adoptNewerRoles, findSame } from './store-roles.ts';

/** The other site of a call about a bucket. */
export type Partner = { readonly deps: SiteDependencies; readonly bucket: ReplicatedBucket; readonly site: string };

const maxRoleChanges = 8;

/**
 * Asks the partner a question about the bucket. Rejects with `conflict` if the roles have changed, so that the caller
 * must read the bucket again. Rejects with `site.refused` if the two sites cannot agree on the roles.
 */
export async function askAbout<Q, A>(
  partner: Partner,
  question: Question<Q, A>,
  request: Omit<Q, keyof BucketRequest>,
  options: PeerCallOptions,
): Promise<A> {
  const { deps, bucket, site } = partner;
  const { name, id, sites: roles } = bucket;
  try {
    return await ask({ peers: deps.peers, site }, question, { ...request, name, id, roles } as Q, options);
  } catch (error) {
    throw await explainFailure(partner, error, options);
  }
}

/**
 * Resolves with the error to throw for a call that has failed. If the call failed because the roles differ, the two
 * sites first exchange their roles.
 */
export async function explainFailure({ deps, bucket, site }: Partner, error: unknown, options: PeerCallOptions) {
  if (!haveRolesChanged(error)) return error;
  const { name, id, sites: roles } = bucket;
  const to = { peers: deps.peers, site };
  const { copies } = await ask(to, readCopies, { buckets: [{ name, id, roles }], listsAll: false }, options);
  if (copies[0] === undefined) return notShared(name, site);
  const { sites } = await adoptNewerRoles(deps, bucket, copies[0].roles, options);
  // Another attempt can succeed only if this site's roles have changed, or if the partner has the same roles by now.
  const canAgree = sites !== undefined && (!haveSameRoles(sites, roles) || haveSameRoles(sites, copies[0].roles));
  return canAgree ? error : notShared(name, site);
}

/**
 * Finds the bucket of a call from another site, and adopts the caller's roles if they are newer. Throws unless both
 * sites then have the same roles, and also if this site was restored.
 */
export async function findAgreed(deps: SiteDependencies, request: BucketRequest, peer: Peer, options: CallOptions) {
  const stored = await findSame(deps.context.kv, request, options);
  const bucket = stored && (await adoptNewerRoles(deps, stored.record, request.roles, options));
  if (bucket === undefined || !isReplicated(bucket) || !haveSameRoles(bucket.sites, request.roles))
    throw rolesChanged(request.name);
  const { sites, name } = bucket;
  if (!sitesOf(sites).includes(peer.name)) throw notShared(name, sites.self);
  if (sites.hold === 'restored') throw homeWasRestored(name, sites.self);
  return bucket;
}

/** Runs `work` with the bucket's current record, and again whenever it fails because the roles have changed. */
export async function withCurrentRoles<T>(
  { context }: SiteDependencies,
  name: string,
  work: (bucket: BucketRecord) => Promise<T>,
  options: CallOptions,
): Promise<T> {
  for (let changes = 0; ; changes++) {
    try {
      return await work((await findBucket(context.kv, name, options)).record);
    } catch (error) {
      if (!haveRolesChanged(error)) throw error;
      if (changes === maxRoleChanges) throw new CopysetError('busy', `the sites of bucket ${name} keep changing`);
    }
  }
}

/**
 * Ignores the temporary errors of a job that will try again, and rethrows all others. The status of the group and of
 * the links already shows these problems.
 */
export function ignorePassing(error: unknown): undefined {
  if (!isSiteFailure(error) && !isCopysetError(error, 'conflict', 'not_found', 'already_exists')) throw error;
}
