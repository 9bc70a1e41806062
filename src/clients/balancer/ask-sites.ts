/** Asks one or two sites for the nodes of a load balancer. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { AdminService } from '../../contracts/admin/contract.ts';
import type { GroupStatus } from '../../contracts/admin/group-service.ts';
import type { Settings } from './balancer.ts';
import { joinPools, type Pool, poolOf } from './pool.ts';

export type SiteAdmin = Pick<AdminService, 'listBackends' | 'listSites'>;

/** Runs a question at a node of one site. */
export type Ask = <T>(question: (admin: SiteAdmin, call: CallOptions) => Promise<T>) => Promise<T>;

/** Rejects with `precondition_failed` if there are two sites, and the health check would not choose between them. */
export async function askForPool(first: Ask, second: Ask | undefined, { checkedBucket }: Settings): Promise<Pool> {
  const own = await first(askForNodes);
  if (second === undefined) return own;
  const pool = joinPools(own, await second(askForNodes));
  const problem = whyUncheckable(await first(askForGroup), await second(askForGroup), checkedBucket);
  if (problem !== undefined) throw new CopysetError('precondition_failed', problem);
  return pool;
}

async function askForNodes(admin: SiteAdmin, call: CallOptions): Promise<Pool> {
  return await poolOf(await admin.listBackends({}, call));
}

/** Resolves with undefined if the site is in no group. */
async function askForGroup(admin: SiteAdmin, call: CallOptions): Promise<GroupStatus | undefined> {
  try {
    return await admin.listSites({}, call);
  } catch (error) {
    if (isCopysetError(error, 'precondition_failed')) return undefined;
    throw error;
  }
}

function whyUncheckable(
  first: GroupStatus | undefined,
  second: GroupStatus | undefined,
  bucket: string | undefined,
): string | undefined {
  if (first === undefined || second === undefined)
    return (
      `the site of ${first === undefined ? '--admin-url' : '--second-site'} is in no group; ` +
      'connect the sites with `copyset site invite`, and then run `copyset site protect`'
    );
  const sites = `sites ${first.self} and ${second.self}`;
  // The second site may hear of `site protect` a moment later, so the word of one site is enough.
  const isPair = partnerOf(first) === second.self || partnerOf(second) === first.self;
  if (isPair && bucket !== undefined)
    return `${sites} are a protected pair, which fails over as a whole; leave out --bucket`;
  if (isPair || bucket !== undefined) return undefined;
  return (
    `${sites} are not a protected pair, so neither is the active site; run ` +
    `${cmd`copyset site protect ${first.self} ${second.self}`} at site ${first.home}, or give --bucket with a ` +
    'bucket that the clients should follow'
  );
}

function partnerOf({ self, sites }: GroupStatus): string | undefined {
  return sites.find(({ name }) => name === self)?.standby;
}
