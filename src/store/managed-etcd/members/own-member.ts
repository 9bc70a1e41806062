/**
 * Makes a node's own member follow what the coordinator has decided. A node starts a member only for a learner that
 * has never run, because a member that has forgotten its votes and its log would break Raft. It gives up a directory
 * only after a quorum has confirmed that the member was removed, so the directory has nothing that the cluster lacks.
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { readMemberChanges, updateMemberChanges } from '../../catalog/member-changes.ts';
import type { EtcdMember } from '../../kv/etcd/control.ts';
import { answerOf, clientsLeaveMs, type MemberParts } from './parts.ts';

export type OwnMemberParts = MemberParts & {
  readonly self: { readonly name: string; readonly peer: string; readonly client: string };
  /** The id of the member in the data directory, if there is one. */
  readonly id: string | undefined;
  /** Records the id, and starts etcd in a new directory. `initialCluster` is the value of etcd's flag of that name. */
  readonly join: (learner: { readonly id: string; readonly initialCluster: string }) => Promise<void>;
  /** Keeps this node's calls to the catalog away from these client addresses. */
  readonly avoid: (addresses: readonly string[]) => void;
  /** Stops the member, and forgets its id. */
  readonly setAside: () => Promise<void>;
};

/** Runs one round. Rejects if etcd has no quorum. */
export async function tendOwnMember(parts: OwnMemberParts, call: CallOptions): Promise<void> {
  const { kv, id, self } = parts;
  const members = await parts.listMembers(call);
  const { removing, defragmenting } = (await readMemberChanges(kv, call)).changes;
  const damaged = await parts.findDamaged(call);
  const going = members.filter((member) => removing.includes(member.id) || member.id === defragmenting);
  parts.avoid(going.map(({ clientAddress }) => clientAddress));
  if (id === undefined) {
    const learner = members.find((each) => each.isLearner && each.name === '' && each.peerAddress === self.peer);
    if (learner === undefined) return;
    // etcd compares only the addresses. The ids serve as names, because an old member can have this node's name.
    const entries = members.map((each) => `${each === learner ? self.name : each.id}=https://${each.peerAddress}`);
    return parts.join({ id: learner.id, initialCluster: entries.join() });
  }
  if (!members.some((member) => member.id === id)) return parts.setAside();
  const others = members.filter((member) => member.id !== id && !member.isLearner);
  const intact = others.filter((member) => !damaged.has(member.id));
  if (damaged.has(id)) await handOver(parts, intact, call);
  if (defragmenting !== id) return;
  try {
    if (intact.length === others.length) await defragment(parts, others, call);
  } catch (error) {
    throwIfAborted(call.signal);
    throwIfBug(error);
    parts.log.warn('The member of etcd could not be defragmented, which needs free space for a copy of it.', { error });
  }
  await updateMemberChanges(kv, (now) => (now.defragmenting === id ? { defragmenting: undefined } : {}), call);
}

/** A damaged member must not lead, because the leader sends its file to every member that is new or far behind. */
async function handOver(parts: OwnMemberParts, intact: readonly EtcdMember[], call: CallOptions): Promise<void> {
  const { etcd, cluster, id, self } = parts;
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
async function defragment(parts: OwnMemberParts, others: readonly EtcdMember[], call: CallOptions): Promise<void> {
  const { etcd, cluster, id, self, clock, log } = parts;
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
