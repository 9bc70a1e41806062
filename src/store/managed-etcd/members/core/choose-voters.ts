/** Decides how many voters a site has, and on which nodes. */
import { hostOf } from '../../../../base/net/own-address.ts';
import { type Facts, type MemberFacts, type NodeFacts, votersOf } from './facts.ts';

/** A node whose learner was given up gets no new learner for this long. */
const failurePauseMs = 15_000;

/**
 * An even number of voters keeps working through no more failures than the odd number below it. Two nodes have two
 * voters nevertheless, because a sole voter acknowledges commits that are on only one disk.
 */
export function wantedVoters(nodes: readonly Pick<NodeFacts, 'isLeaving'>[]): number {
  const staying = nodes.filter(({ isLeaving }) => !isLeaving).length;
  if (staying >= 5) return 5;
  return Math.min(Math.max(staying, 1), 3);
}

export function isLeaving({ node }: MemberFacts): boolean {
  return node === undefined || node.isLeaving;
}

/** Returns the nodes without a voter that could run one now. */
export function readyNodes(facts: Facts): NodeFacts[] {
  const voters = votersOf(facts);
  return facts.nodes
    .filter((node) => node.isUp && !node.isInMaintenance && !node.isLeaving && node.sinceFailureMs >= failurePauseMs)
    .filter((node) => !voters.some((voter) => voter.node === node || voter.peer === node.peer));
}

/** Returns the nodes on which another voter would be useful now, the best one first. */
export function usefulCandidates(facts: Facts): NodeFacts[] {
  const [voters, wanted] = [votersOf(facts), wantedVoters(facts.nodes)];
  const staying = nodesOf(voters.filter((voter) => !isLeaving(voter)));
  const ready = readyNodes(facts).toSorted(
    (left, right) =>
      // The node that has failed last comes last, so that it cannot keep the others waiting.
      compare(right.sinceFailureMs, left.sinceFailureMs) ||
      crowding([...staying, left]) - crowding([...staying, right]) ||
      left.name.localeCompare(right.name),
  );
  if (voters.length > wanted) return staying.length === 0 ? ready : [];
  if (voters.length % 2 === 0 || voters.some(isLeaving)) return ready;
  if (voters.length < wanted) return voters.length === 1 || ready.length >= 2 ? ready : [];
  return ready.filter((node) => staying.some((_, at) => crowding(staying.with(at, node)) < crowding(staying)));
}

/** Returns the voter to remove, if the site has one too many. */
export function surplusVoter(facts: Facts): MemberFacts | undefined {
  const voters = votersOf(facts);
  // One of two voters waits for a third, because the other would be alone meanwhile.
  const hasSuccessor = voters.length > 2 && voters.length % 2 === 0 && voters.some(isLeaving);
  if (voters.length <= wantedVoters(facts.nodes) && !hasSuccessor) return undefined;
  const crowdingWithout = (voter: MemberFacts) => crowding(nodesOf(voters.filter((other) => other !== voter)));
  return voters.toSorted(
    (left, right) =>
      Number(isLeaving(right)) - Number(isLeaving(left)) ||
      crowdingWithout(left) - crowdingWithout(right) ||
      Number(left.isLeader) - Number(right.isLeader) ||
      right.name.localeCompare(left.name),
  )[0];
}

/** Counts the pairs of nodes that share a zone, a rack or a host. One pair in a zone outweighs all pairs in racks. */
function crowding(nodes: readonly NodeFacts[]): number {
  const pairs = (domainOf: (node: NodeFacts) => string | undefined) =>
    [...Map.groupBy(nodes, domainOf).values()].reduce((sum, { length }) => sum + (length * (length - 1)) / 2, 0);
  const inZones = pairs(({ zone }) => zone);
  const inRacks = pairs(({ zone, rack }) => `${zone}/${rack}`);
  return 10_000 * inZones + 100 * inRacks + pairs(({ peer }) => hostOf(peer));
}

function nodesOf(members: readonly MemberFacts[]): NodeFacts[] {
  return members.flatMap(({ node }) => node ?? []);
}

/** Unlike a subtraction, this works for two infinite numbers. */
function compare(left: number, right: number): number {
  return Number(left > right) - Number(left < right);
}
