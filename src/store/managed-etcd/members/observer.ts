/** Asks etcd's members and their nodes for their state, and remembers for how long each member has been stalled. */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { EtcdMember, MemberStatus } from '../../kv/etcd/control.ts';
import type { MemberFacts, NodeFacts } from './core/facts.ts';
import { answerOf, type MemberParts, type MemberReport } from './parts.ts';

export type ObserverParts = MemberParts & {
  readonly askNode: (node: NodeFacts, call: CallOptions) => Promise<MemberReport>;
};

export type ObservedMember = Omit<MemberFacts, 'sinceDefragmentMs'> & {
  /** The `host:port` at which the member answers clients. */
  readonly client: string;
  readonly hasSpaceAlarm: boolean;
};

type Answers = {
  readonly member: EtcdMember;
  readonly node: NodeFacts | undefined;
  readonly status: MemberStatus | undefined;
  /** Whether the member is a voter and has answered a linearizable read. */
  readonly canRead: boolean;
  /** A node is only asked if its member cannot read. */
  readonly report: MemberReport | undefined;
};

type Progress = { readonly appliedIndex: number; readonly stalledMs: number };

/** A longer gap between two observations means that this node was paused, cut off, or not the coordinator. */
const maxGapMs = 15_000;

export class Observer {
  readonly #parts: ObserverParts;
  #last = { atMs: Number.NEGATIVE_INFINITY, appliedIndex: 0, members: new Map<string, Progress>() };

  constructor(parts: ObserverParts) {
    this.#parts = parts;
  }

  /** Rejects if etcd has no quorum. */
  async observe(nodes: readonly NodeFacts[], call: CallOptions): Promise<ObservedMember[]> {
    const members = await this.#parts.listMembers(call);
    const answers = await Promise.all(members.map((member) => this.#ask(member, nodes, call)));
    const atMs = this.#parts.clock.monotonicMs();
    const last = atMs - this.#last.atMs <= maxGapMs ? this.#last : undefined;
    const newestIndex = Math.max(...answers.map(({ status }) => status?.appliedIndex ?? 0));
    this.#last = { atMs, appliedIndex: newestIndex, members: new Map() };
    return answers.map((each) => {
      const { member, node, status } = each;
      // Under load, a learner is always a little behind. It has caught up if it has all of the previous round.
      const state = stateOf(each, last?.appliedIndex ?? newestIndex);
      const before = last?.members.get(member.id);
      const appliedIndex = Math.max(status?.appliedIndex ?? 0, before?.appliedIndex ?? 0);
      const isStalled = state !== 'up' && last !== undefined && appliedIndex === before?.appliedIndex;
      const stalledMs = isStalled ? before.stalledMs + atMs - last.atMs : 0;
      this.#last.members.set(member.id, { appliedIndex, stalledMs });
      return { ...describe(each), node, state, stalledMs, lacksSpace: each.report?.fullDisk !== undefined };
    });
  }

  async #ask(member: EtcdMember, nodes: readonly NodeFacts[], call: CallOptions): Promise<Answers> {
    const { etcd, cluster, askNode } = this.#parts;
    const node = nodeOf(member, nodes);
    const status = await statusOf(this.#parts, { id: member.id, client: member.clientAddress }, call);
    const mayRead = status !== undefined && !member.isLearner;
    const canRead = mayRead && (await answerOf(etcd.members(member.clientAddress, cluster, call))) !== undefined;
    const report = canRead || node?.isUp !== true ? undefined : await answerOf(askNode(node, call));
    return { member, node, status, canRead, report };
  }
}

/** A member has the name of its node, but only after its first start. */
export function nodeOf<Node extends Pick<NodeFacts, 'name' | 'peer'>>(member: EtcdMember, nodes: readonly Node[]) {
  return nodes.find(({ name, peer }) => (member.name === '' ? peer === member.peerAddress : name === member.name));
}

/** Returns undefined unless exactly this member answers at its address. */
export async function statusOf(
  { etcd, cluster }: MemberParts,
  { id, client }: Pick<ObservedMember, 'id' | 'client'>,
  call: CallOptions,
): Promise<MemberStatus | undefined> {
  const status = client === '' ? undefined : await answerOf(etcd.status(client, call));
  return status?.id === id && status.cluster === cluster ? status : undefined;
}

function stateOf({ member, status, canRead, report }: Answers, wantedIndex: number): MemberFacts['state'] {
  if (canRead) return 'up';
  if (report === undefined) return 'down';
  // The list is older than the report. So if the member had started and its node does not know it, its data is gone.
  if (report.id !== member.id) return member.name === '' ? 'down' : 'broken';
  if (report.isBroken) return 'broken';
  return member.isLearner && status?.leader !== undefined && status.appliedIndex >= wantedIndex ? 'up' : 'down';
}

function describe({ member, node, status }: Answers) {
  return {
    id: member.id,
    name: node?.name ?? (member.name || member.peerAddress),
    peer: member.peerAddress,
    client: member.clientAddress,
    isLearner: member.isLearner,
    isLeader: status?.leader === member.id,
    fileBytes: status?.fileBytes ?? 0,
    usedBytes: status?.usedBytes ?? 0,
    hasSpaceAlarm: status?.hasSpaceAlarm ?? false,
  };
}
