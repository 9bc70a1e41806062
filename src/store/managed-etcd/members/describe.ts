/** Tells operators what the voters of their site survive, and why a node cannot give up its voter. */

import { cmd } from '../../../base/shell.ts';
import type { SlowDisk } from '../../../contracts/admin/managed-members.ts';
import type { MemberChanges } from '../../catalog/records/member-changes.ts';
import type { EtcdMember } from '../../kv/etcd/control.ts';
import type { DatabaseMember, DatabaseMembers } from '../../kv/members.ts';
import type { ListedNode } from './coordinator.ts';
import { wantedVoters } from './core/choose-voters.ts';
import { nodeOf } from './observer.ts';

export type VoterSurvey = {
  readonly changes: MemberChanges;
  readonly nodes: readonly ListedNode[];
  /** All members, including a learner. */
  readonly listed: readonly EtcdMember[];
  /** The voters and their state. */
  readonly database: DatabaseMembers;
  /** The nodes on which a new member has failed. */
  readonly failures?: readonly { readonly node: string; readonly reason: string }[];
  readonly slowDisks?: readonly SlowDisk[];
};

export function describeVoters(survey: VoterSurvey): DatabaseMembers {
  const { changes, nodes, listed, database } = survey;
  const voters = database.members.filter(({ counts }) => counts);
  const isGoing = ({ name, state }: DatabaseMember) => {
    const id = listed.find((member) => member.name === name)?.id ?? '';
    // A removal from an even number also lowers the quorum, so it takes nothing from what the site survives.
    if (changes.removing.includes(id)) return state === 'up' && voters.length % 2 === 1;
    // A member does not answer while it defragments, which is no failure as long as its node is up.
    return changes.defragmenting === id && voters.length >= 3 && nodes.some((node) => node.name === name && node.isUp);
  };
  const staying = voters.filter((voter) => !isGoing(voter));
  const slowDisks = (survey.slowDisks ?? []).filter(({ node }) => staying.some(({ name }) => name === node));
  const isSlow = (name: string) => slowDisks.some(({ node }) => node === name);
  // If a quorum needed the slow member, every commit would wait for its disk. Only a spare member can be left out.
  const canSpareSlow = staying.filter(({ name, state }) => state === 'up' && !isSlow(name)).length >= database.needed;
  const isSpared = (member: DatabaseMember) => isGoing(member) || (canSpareSlow && isSlow(member.name));
  const managed = { voters: voters.length, wantedVoters: wantedVoters(nodes), change: describeChange(survey) };
  return {
    ...database,
    members: database.members.map((member) => (isSpared(member) ? { ...member, counts: false } : member)),
    managed: slowDisks.length === 0 ? managed : { ...managed, slowDisks },
  };
}

/** Returns the running nodes without a voter, if the site is waiting for a new member. */
export function awaitedNodes({ nodes, listed }: VoterSurvey): ListedNode[] {
  const voters = listed.filter(({ isLearner }) => !isLearner).map((member) => nodeOf(member, nodes));
  if (voters.filter((node) => node?.isLeaving === false).length >= wantedVoters(nodes)) return [];
  return nodes.filter((node) => node.isUp && !node.isLeaving && !voters.includes(node));
}

function describeChange({ changes, nodes, listed, database, failures = [] }: VoterSurvey): string | undefined {
  const [failed] = failures;
  if (failed !== undefined)
    return `A new member on node ${failed.node} has failed: ${failed.reason}. Repair that; the site tries again.`;
  const find = (test: (member: EtcdMember) => boolean) => {
    const member = listed.find(test);
    return member && (nodeOf(member, nodes)?.name ?? (member.name || member.peerAddress));
  };
  const removed = find(({ id }) => changes.removing.includes(id));
  if (removed !== undefined) return `The member on node ${removed} is being removed.`;
  const learner = find(({ isLearner }) => isLearner);
  if (learner !== undefined) return `A new member on node ${learner} is copying the catalog.`;
  const blocked = find(({ id }) => id === changes.defragmenting);
  if (blocked !== undefined) return `The member on node ${blocked} is freeing unused space.`;
  const leaving = find((member) => nodeOf(member, nodes)?.isLeaving === true);
  if (leaving !== undefined) return `Node ${leaving} must keep running until its member has moved.`;
  const wanted = wantedVoters(nodes);
  if (database.members.length >= wanted) return undefined;
  return `It grows to ${wanted} members when enough nodes are up and out of maintenance.`;
}

/** Returns sentences that say why the voter of this node cannot move now, or undefined if it can or there is none. */
export function whyVoterStays(name: string, { nodes, database }: VoterSurvey): string | undefined {
  const voters = database.members.filter(({ counts }) => counts);
  const isVoter = (node: string) => voters.some((voter) => voter.name === node);
  if (!isVoter(name)) return undefined;
  const others = nodes.filter((node) => node.name !== name);
  const start = `The member of etcd on node ${name} cannot move`;
  const down = voters.find((voter) => voter.name !== name && (voter.state !== 'up' || voter.damage !== undefined));
  if (down !== undefined) return `${start} while that on node ${down.name} does not work. Start or replace that node.`;
  const resting = others.find((node) => node.isInMaintenance && isVoter(node.name))?.name;
  if (resting !== undefined)
    return `${start} while node ${resting} is in maintenance. Run ${cmd`copyset node maintenance off ${resting}`}.`;
  const needsSuccessor = (voters.length % 2 === 1 || voters.length === 2) && voters.length <= wantedVoters(others);
  const isReady = (node: ListedNode) => node.isUp && !node.isInMaintenance && !node.isLeaving && !isVoter(node.name);
  if (!needsSuccessor || others.some(isReady)) return undefined;
  return `${start}, because no node is ready to take it. Start the nodes that are down, or add one.`;
}

/** Returns a warning if the site would fall back to two voters or to one without this node. */
export function whyWeaker(name: string, { nodes }: VoterSurvey): string | undefined {
  const left = wantedVoters(nodes.filter((node) => node.name !== name));
  if (left >= 3 || left === wantedVoters(nodes)) return undefined;
  const risk =
    left === 2
      ? 'two nodes. The failure of either would stop the site'
      : 'a single node. The failure of that node would stop the site, and could lose the latest writes';
  return `Without node ${name}, the catalog would be on ${risk}. Add another node first.`;
}
