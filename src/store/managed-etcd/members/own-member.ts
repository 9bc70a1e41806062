/**
 * Makes a node's own member follow what the coordinator has decided. A node starts a member only for a learner that
 * has never run, because a member that has forgotten its votes and its log would break Raft. It gives up a directory
 * only after a quorum has confirmed that the member was removed, so the directory has nothing that the cluster lacks.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { readMemberChanges, updateMemberChanges } from '../../catalog/member-changes.ts';
import type { SiteNode } from '../../catalog/records/site.ts';
import type { EtcdMember } from '../../kv/etcd/control.ts';
import { answerOf, clientsLeaveMs, type MemberDependencies } from './dependencies.ts';

export type OwnMemberDependencies = MemberDependencies & {
  readonly self: Pick<SiteNode, 'name' | 'peer' | 'client' | 'listedPeers'>;
  /** The id of the member in the data directory, if there is one. */
  readonly id: string | undefined;
  /** Records the id, and starts etcd in a new directory. `initialCluster` is the value of etcd's flag of that name. */
  readonly join: (learner: { readonly id: string; readonly initialCluster: string }) => Promise<void>;
  /** Keeps this node's calls to the catalog away from these client addresses. */
  readonly avoid: (addresses: readonly string[]) => void;
  /** Records `listedPeers`, and gives the member a certificate for them. */
  readonly answerAs: (listedPeers: SiteNode['listedPeers']) => Promise<void>;
  /** Stops the member, and forgets its id. */
  readonly setAside: () => Promise<void>;
};

/** Runs one round. Rejects if etcd has no quorum. */
export async function tendOwnMember(deps: OwnMemberDependencies, call: CallOptions): Promise<void> {
  const { kv, id, self } = deps;
  const members = await deps.listMembers(call);
  const { removing, defragmenting } = (await readMemberChanges(kv, call)).changes;
  const damaged = await deps.findDamaged(call);
  const going = members.filter((member) => removing.includes(member.id) || member.id === defragmenting);
  deps.avoid(going.map(({ clientAddress }) => clientAddress));
  if (id === undefined) {
    const learner = members.find((each) => each.isLearner && each.name === '' && each.peerAddress === self.peer);
    if (learner === undefined) return;
    // etcd compares only the addresses. The ids serve as names, because an old member can have this node's name.
    const entries = members.map((each) => `${each === learner ? self.name : each.id}=https://${each.peerAddress}`);
    return deps.join({ id: learner.id, initialCluster: entries.join() });
  }
  const own = members.find((member) => member.id === id);
  if (own === undefined) return deps.setAside();
  if (!own.isLearner) await recordAddress(deps, { own, members }, call);
  const others = members.filter((member) => member.id !== id && !member.isLearner);
  const intact = others.filter((member) => !damaged.has(member.id));
  if (damaged.has(id)) await handOver(deps, intact, call);
  if (defragmenting !== id) return;
  try {
    if (intact.length === others.length) await defragment(deps, others, call);
  } catch (error) {
    throwIfAborted(call.signal);
    throwIfBug(error);
    deps.log.warn('The member of etcd could not be defragmented, which needs free space for a copy of it.', { error });
  }
  await updateMemberChanges(kv, (now) => (now.defragmenting === id ? { defragmenting: undefined } : {}), call);
}

/**
 * Takes one step to make etcd list a moved voter at its new address. The voter answers under both addresses until most
 * voters know the new one, so a crash at any point leaves it reachable.
 */
async function recordAddress(
  { etcd, cluster, self, answerAs, log }: OwnMemberDependencies,
  { own, members }: { readonly own: EtcdMember; readonly members: readonly EtcdMember[] },
  call: CallOptions,
): Promise<void> {
  if (own.peerAddress === self.peer && self.listedPeers === undefined) return;
  // The member must have caught up, so that it knows the addresses of those that have finished before it.
  if ((await answerOf(etcd.members(self.client, cluster, call))) === undefined) return;
  if (own.peerAddress === self.peer) return await answerAs(undefined);
  // etcd lists no address twice, so members that have swapped theirs first step aside to a name that only relays know.
  const isTaken = members.some(({ peerAddress }) => peerAddress === self.peer);
  const peerAddress = isTaken ? `member-${own.id}.invalid:1` : self.peer;
  await answerAs([...new Set([own.peerAddress, peerAddress])]);
  if (own.peerAddress === peerAddress) return;
  log.info("Changing the address of this node's member of etcd.", { from: own.peerAddress, to: peerAddress });
  await etcd.update(self.client, { id: own.id, peerAddress }, call);
}

/** A damaged member must not lead, because the leader sends its file to every member that is new or far behind. */
async function handOver(deps: OwnMemberDependencies, intact: readonly EtcdMember[], call: CallOptions): Promise<void> {
  const { etcd, cluster, id, self } = deps;
  if ((await answerOf(etcd.status(self.client, call)))?.leader !== id) return;
  for (const successor of intact) {
    // etcd accepts no commits while it waits for a successor that is down.
    const isUp = (await answerOf(etcd.members(successor.clientAddress, cluster, call))) !== undefined;
    if (isUp) return await etcd.moveLeader(self.client, successor.id, call);
  }
}

/**
 * The node defragments its member itself, and keeps `defragmenting` set until that has ended. A call from the
 * coordinator could arrive late, when another member is already blocked.
 */
async function defragment(
  deps: OwnMemberDependencies,
  others: readonly EtcdMember[],
  call: CallOptions,
): Promise<void> {
  const { etcd, cluster, id, self, clock, log } = deps;
  const [successor] = others;
  if (successor !== undefined) await clock.sleep(clientsLeaveMs, call);
  // The decision can be old, for example if this node has restarted since.
  const lists = await Promise.all(others.map((other) => answerOf(etcd.members(other.clientAddress, cluster, call))));
  if (lists.includes(undefined)) return;
  const before = await etcd.status(self.client, call);
  if (successor !== undefined && before.leader === id) await etcd.moveLeader(self.client, successor.id, call);
  await etcd.defragment(self.client, call);
  const { fileBytes } = await etcd.status(self.client, call);
  log.info('Defragmented the member of etcd.', { fileBytes, freedBytes: before.fileBytes - fileBytes });
}
