/**
 * Chooses the next change of etcd's members. The first of these rules that applies decides:
 *
 * 1. A recorded removal is finished. It is never cancelled, because its call may still be on its way.
 * 2. A learner is promoted, removed or awaited. No voter changes meanwhile, because a promotion may be on its way.
 * 3. A voter that will not come back is removed. No learner is added while a voter is down or damaged.
 * 4. A working voter whose node has a new address is awaited, because it records that address itself.
 * 5. A learner is added, to grow, to succeed a voter that leaves, or to reach another failure domain.
 * 6. A surplus voter is removed.
 * 7. A file with many free pages is defragmented.
 */
import { isLeaving, readyNodes, surplusVoter, usefulCandidates, wantedVoters } from './choose-voters.ts';
import {
  canSpareVoter,
  type Facts,
  isWorking,
  type MemberFacts,
  maxCatchUpMs,
  type NodeFacts,
  votersOf,
} from './facts.ts';
import { memberToDefragment } from './space.ts';

export type Step =
  | { readonly kind: 'add'; readonly node: NodeFacts }
  | { readonly kind: 'promote' | 'remove' | 'defragment'; readonly member: MemberFacts };

/** A learner may show no progress for this long, or for longer if the catalog is large. */
export const stuckLearnerMs = 10 * 60_000;

/** Returns undefined if there is nothing to do, or nothing that is safe now. */
export function nextStep(facts: Facts): Step | undefined {
  const recorded = facts.members.filter(({ id }) => facts.removing.includes(id));
  // A voter that has died since can block the recorded removal, and must then go first.
  if (recorded.length > 0) return firstSafeRemoval([...recorded, ...deadVoters(facts)], facts);
  const learner = facts.members.find(({ isLearner }) => isLearner);
  if (learner !== undefined) return stepForLearner(learner, facts);
  const voters = votersOf(facts);
  if (!voters.every((voter) => isWorking(voter, facts))) return firstSafeRemoval(deadVoters(facts), facts);
  if (voters.some(hasMoved)) return undefined;
  const [node] = usefulCandidates(facts);
  if (node !== undefined) return { kind: 'add', node };
  const surplus = surplusVoter(facts);
  if (surplus !== undefined && canSpareVoter(facts, surplus)) return { kind: 'remove', member: surplus };
  const member = memberToDefragment(facts);
  return member && { kind: 'defragment', member };
}

/** Whether the learner is given up because it does not work, and not because the site has no use for it. */
export function hasFailed({ isLearner, state, stalledMs }: MemberFacts, facts: Facts): boolean {
  return isLearner && (state === 'broken' || stalledMs >= Math.max(stuckLearnerMs, maxCatchUpMs(facts)));
}

function stepForLearner(member: MemberFacts, facts: Facts): Step | undefined {
  const isWanted = member.node !== undefined && usefulCandidates(facts).includes(member.node) && !hasMoved(member);
  // The learner may have copied a damaged voter, and the two could then outvote an intact one.
  const mayBeDamaged = facts.members.some(({ isDamaged }) => isDamaged);
  if (!isWanted || mayBeDamaged || hasFailed(member, facts)) return { kind: 'remove', member };
  // etcd would also promote a learner that has died, and the cluster would then wait for its vote.
  return member.state === 'up' ? { kind: 'promote', member } : undefined;
}

/** Returns the voters that do not work and that the site has no reason to wait for. */
function deadVoters(facts: Facts): MemberFacts[] {
  const voters = votersOf(facts);
  const isReplaceable = readyNodes(facts).length > 0 || voters.length > wantedVoters(facts.nodes);
  return voters.filter((voter) => {
    const { node, state, stalledMs } = voter;
    if (state === 'up') return false;
    if (node === undefined || state === 'broken' || hasMoved(voter)) return true;
    if (isLeaving(voter)) return isReplaceable;
    if (node.isInMaintenance || stalledMs < facts.lostAfterMs) return false;
    if (!node.isUp || voter.lacksSpace === true) return isReplaceable;
    // A node that is up can run the successor itself. But that would not catch up sooner than this voter.
    return voter.id !== facts.defragmenting && stalledMs >= maxCatchUpMs(facts);
  });
}

/** A removal is safe if most of the remaining voters work. */
function firstSafeRemoval(members: readonly MemberFacts[], facts: Facts): Step | undefined {
  const member = members.find((leaving) => {
    const remaining = votersOf(facts).filter((voter) => voter !== leaving);
    return 2 * remaining.filter((voter) => isWorking(voter, facts)).length > remaining.length;
  });
  return member && { kind: 'remove', member };
}

function hasMoved({ node, peer }: MemberFacts): boolean {
  return node !== undefined && node.peer !== peer;
}
