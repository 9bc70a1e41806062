/** The call in which two sites tell each other their roles, and describe their copies of buckets. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import {
  isReplicated,
  isWriter,
  type ReplicatedBucket,
  readLink,
  readOwnReport,
  sitesOf,
} from '../../../store/catalog/replicated.ts';
import { answering, ask, type PeerMethod } from '../peers.ts';
import { haveSameRoles } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { type Copy, readCopies } from '../protocol/messages.ts';
import { ignorePassing } from './agree.ts';
import { reachMs } from './catch-up.ts';
import { isFit } from './fitness.ts';
import { adoptNewerRoles, findSame } from './store-roles.ts';

const maxCallMs = 10_000;
export const copiesAtOnce = 16;

type CopyQuery = {
  readonly site: string;
  readonly buckets: readonly ReplicatedBucket[];
  readonly listsAll?: boolean;
  readonly listsUnshared?: boolean;
  readonly source?: string;
  /** The answer then leaves out the buckets for which the site is unfit, so that it counts as silent for them. */
  readonly isForFailover?: boolean;
};

/**
 * Sends this site's roles to another site, and resolves with that site's copies, or undefined if it does not answer.
 */
export async function askForCopies({ peers, context }: SiteDependencies, query: CopyQuery, options: CallOptions) {
  const { site, listsAll = false, listsUnshared, source, isForFailover } = query;
  const buckets = query.buckets.map(({ name, id, sites }) => ({ name, id, roles: sites }));
  using limit = deadline(context.clock, maxCallMs, `the answer of site ${site}`, options);
  const request = { buckets, listsAll, listsUnshared, source, isForFailover };
  const answer = ask({ peers, site }, readCopies, request, { signal: limit.signal, reachMs });
  const ignore = (error: unknown) => (isCopysetError(error, 'read_only') ? undefined : ignorePassing(error));
  return (await answer.catch(ignore))?.copies;
}

export function serveCopies(deps: SiteDependencies): PeerMethod {
  const { kv } = deps.context;
  return answering(readCopies, async (query, peer, options) => {
    const { buckets, listsAll, listsUnshared, source, isForFailover } = query;
    // A site whose catalog is read-only could not even adopt the caller's roles.
    if (isForFailover === true && deps.isCatalogReadOnly?.() === true)
      throw new CopysetError('read_only', 'the catalog is read-only');
    const found = new Map<string, BucketRecord>();
    for (const bucket of listsAll ? await deps.context.buckets.where(isReplicated, options) : [])
      if (listsUnshared === true || sitesOf(bucket.sites).includes(peer.name)) found.set(bucket.name, bucket);
    for (const request of buckets) {
      const listed = found.get(request.name);
      if (listed?.id === request.id && listed.sites !== undefined && haveSameRoles(listed.sites, request.roles))
        continue;
      const stored = await findSame(kv, request, options);
      if (stored !== undefined)
        found.set(request.name, await adoptNewerRoles(deps, stored.record, request.roles, options));
    }
    const shared = [...found.values()].flatMap(({ sites, ...bucket }) => (sites ? { ...bucket, sites } : []));
    const describe = async (bucket: ReplicatedBucket) =>
      isForFailover === true && !(await isFit(deps, bucket, options))
        ? undefined
        : await describeCopy(deps, bucket, source ?? peer.name, options);
    return { copies: (await mapBounded(shared, copiesAtOnce, describe)).filter((copy) => copy !== undefined) };
  });
}

/** Describes this site's copy. The position and the floor are those of its link from `source`. */
export async function describeCopy(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  source: string,
  options: CallOptions,
) {
  const { kv } = deps.context;
  const { name, id, sites } = bucket;
  const { applied, appliedOfNext = 0 } = (await readLink(kv, id, source, options)) ?? {};
  const floor = isWriter(sites) ? (await readOwnReport(kv, bucket, source, options))?.record.floor : undefined;
  return { name, id, roles: sites, state: stateOf(bucket), applied, appliedOfNext, floor } satisfies Copy;
}

function stateOf({ sites }: ReplicatedBucket): Copy['state'] {
  if (sites.hold === 'restored') return 'restored';
  if (sites.isIncomplete === true) return 'incomplete';
  return sites.home === sites.self || isWriter(sites) ? 'writing' : 'following';
}
