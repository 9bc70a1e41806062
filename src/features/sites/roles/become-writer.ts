/**
 * A replica of a multi-primary bucket becomes a writer when its copy is complete.
 *
 * 1. The replica asks the home to list it with a new ticket. From then on, no site drops a tombstone before the replica
 *    has it.
 * 2. It catches up with the home, and so applies every removal whose tombstone may have been dropped before.
 * 3. It stores the ticket. It now accepts writes, and exchanges changes with all other writers.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { type ReplicatedBucket, requireHome } from '../../../store/catalog/replicated.ts';
import { answering, type PeerMethod } from '../peers.ts';
import { ticketOf } from '../protocol/core/roles.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { enlistWriter } from '../protocol/messages.ts';
import { askAbout, findAgreed } from './agree.ts';
import { catchUpWith } from './catch-up.ts';
import { adoptNewerRoles, changeSites } from './store-roles.ts';

/** Runs step 1 if the roles list no usable ticket for this site, and otherwise steps 2 and 3. */
export async function becomeWriter(
  deps: SiteDependencies,
  bucket: ReplicatedBucket,
  options: CallOptions,
): Promise<void> {
  const { home, self, spentTicket } = bucket.sites;
  const partner = { deps, bucket, site: home };
  // This is step 2. It also runs before step 1, to prove that the link works. The other writers would otherwise keep
  // their tombstones for a site that cannot follow.
  await catchUpWith(partner, options);
  const ticket = ticketOf(bucket.sites, self);
  if (ticket === undefined || ticket === spentTicket) {
    await adoptNewerRoles(deps, bucket, (await askAbout(partner, enlistWriter, {}, options)).roles, options);
    return;
  }
  const plan = (sites: BucketSites) =>
    sites.isIncomplete === true || sites.spentTicket === ticket ? undefined : { sites: { ...sites, ticket } };
  await changeSites(deps, bucket, plan, options);
}

/** Creates the home's side of step 1. */
export function serveEnlisting(deps: SiteDependencies): PeerMethod {
  return answering(enlistWriter, async (request, peer, options) => {
    const bucket = await findAgreed(deps, request, peer, options);
    const plan = (sites: BucketSites) => {
      requireHome({ ...bucket, sites });
      if (sites.writers === undefined || sites.isDraining === true) return undefined;
      const added = { site: peer.name, ticket: newId<string>(deps.context.random) };
      const writers = [...sites.writers.filter(({ site }) => site !== peer.name), added];
      return { sites: { ...sites, writers, changeCount: sites.changeCount + 1 } };
    };
    return { roles: (await changeSites(deps, bucket, plan, options)).sites };
  });
}
