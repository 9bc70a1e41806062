/** The call in which two sites show each other their records of the sets. Each adopts the later term. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { deadline } from '../../../../base/clock.ts';
import { throwIfBug } from '../../../../base/errors.ts';
import { flagField, optional, recordField, required, uintField } from '../../../../store/catalog/codec.ts';
import { classOf } from '../../../../store/catalog/records/bucket.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { type SetsRecord, setsCodec, type Term, termFields } from '../../group/failover-sets.ts';
import { answering, ask, type PeerMethod } from '../../peers.ts';
import { activeOf, isLaterTerm } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { question } from '../../protocol/messages.ts';
import { reachMs } from '../catch-up.ts';
import { whyUnfitFor } from '../fitness.ts';
import { changeSets, isReady, membersOf, ownSet, readSets, type Sides, sidesWith, theirSet } from './records.ts';

export const showSets = question(
  'sets',
  {
    ...termFields,
    /** The standby stores this count, unless it is taking over, or has not heard of `after` because it was restored. */
    count: optional(1, uintField),
    after: optional(2, uintField),
    /** Asks for the two flags of the answer. */
    isForFailover: optional(3, flagField),
  },
  {
    sets: required(1, recordField(setsCodec)),
    servesOwnSet: optional(2, flagField),
    wouldTakeOver: optional(3, flagField),
  },
);

type Request = { readonly count?: number; readonly after?: number; readonly isForFailover?: boolean };

/** Resolves with the other site's answer, and with this site's record, which is read after that answer. */
export async function exchangeSets(sides: Sides, request: Request, options: CallOptions) {
  const { deps, site } = sides;
  const { term, active, isTemporary } = (await readSets(deps.context.kv, site, options)).record;
  using limit = deadline(deps.context.clock, reachMs, `the answer of site ${site}`, options);
  const to = { peers: deps.peers, site };
  const { sets: theirs, ...flags } = await ask(to, showSets, { ...request, term, active, isTemporary }, limit);
  const { record: own } = await changeSets(sides, (now) => laterTerm(sides, theirs, now), options);
  return { theirs, own, ...flags };
}

export async function isSilent(sides: Sides, options: CallOptions): Promise<boolean> {
  return (await exchangeSets(sides, {}, options).catch(throwIfBug)) === undefined;
}

function laterTerm({ group }: Sides, heard: Term, own: Term): Term | undefined {
  const { term, active, isTemporary } = heard;
  return isLaterTerm(group, heard, own) ? { term, active, isTemporary } : undefined;
}

export function serveSets(deps: SiteDependencies): PeerMethod {
  return answering(showSets, async (request, peer, options) => {
    const sides = await sidesWith(deps, peer.name, options);
    const { count = 0, after = 0, isForFailover } = request;
    const plan = (own: SetsRecord) => {
      const term = laterTerm(sides, request, own);
      const hears = own.isTakingOver !== true && own.heardCount >= after && count > own.heardCount;
      return hears ? { ...term, heardCount: count } : term;
    };
    const { record: sets } = await changeSets(sides, plan, options);
    if (isForFailover !== true) return { sets };
    const servesOwnSet = (await whyNotServing(sides, options)) === undefined;
    return { sets, servesOwnSet, wouldTakeOver: await wouldTakeOver(sides, sets, options) };
  });
}

/** Says why this site cannot serve some bucket of its own set. It then counts as down for all of them. */
export async function whyNotServing(sides: Sides, options: CallOptions): Promise<string | undefined> {
  const members = await membersOf(sides.deps, ownSet(sides), options);
  const restored = members.find(({ sites }) => sites.hold === 'restored');
  if (restored !== undefined) return `bucket ${restored.name} was restored from an old copy in this site`;
  return await whyUnfitForSome(sides.deps, members, options);
}

/** Whether the other site's set has something to take over, and this site could serve all of it. */
export async function wouldTakeOver(sides: Sides, own: SetsRecord, options: CallOptions): Promise<boolean> {
  const { deps, group, site } = sides;
  const members = await membersOf(deps, theirSet(sides), options);
  if (members.length === 0 && activeOf(group, site, own) !== site) return false;
  return members.every(isReady) && (await whyUnfitForSome(deps, members, options)) === undefined;
}

async function whyUnfitForSome(deps: SiteDependencies, buckets: readonly ReplicatedBucket[], options: CallOptions) {
  if (buckets.length === 0 && deps.isCatalogReadOnly?.() === true) return 'the catalog is read-only';
  const placements = new Map(buckets.map((bucket) => [`${classOf(bucket)} ${bucket.writeQuorum}`, bucket]));
  for (const bucket of placements.values()) {
    const problem = await whyUnfitFor(deps, bucket, options);
    if (problem !== undefined) return problem;
  }
  return undefined;
}
