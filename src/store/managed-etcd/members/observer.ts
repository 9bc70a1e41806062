/** Asks etcd's members and their nodes for their state, and remembers for how long each member has been stalled. */
import { isDeepStrictEqual } from 'node:util';
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { EtcdMember, MemberStatus } from '../../kv/etcd/control.ts';
import { AgreedList } from './agreed-list.ts';
import { type MemberFacts, maxStartMs, type NodeFacts } from './core/facts.ts';
import { answerOf, type MemberDependencies, type MemberReport } from './dependencies.ts';

export type ObserverDependencies = MemberDependencies & {
  readonly askNode: (node: NodeFacts, call: CallOptions) => Promise<MemberReport>;
};

export type ObservedMember = Omit<MemberFacts, 'sinceDefragmentMs'> & {
  /** The `host:port` at which the member answers clients. */
  readonly client: string;
};

type Answers = {
  readonly member: EtcdMember;
  readonly node: NodeFacts | undefined;
  readonly status: MemberStatus | undefined;
  /** Its list of members, if it is a voter and has answered a linearizable read. */
  readonly list: readonly EtcdMember[] | undefined;
  /** Whether its folder is from the time when it was the sole voter, so that it ignores the others. */
  readonly isOldCopy: boolean;
  /** A node is only asked if its member cannot read. */
  readonly report: MemberReport | undefined;
};

type Progress = {
  readonly appliedIndex: number;
  readonly stalledMs: number;
  /** The majority's list of members and the member's own, if they differ. */
  readonly dissent: string | undefined;
};

/** A longer gap between two observations means that this node was paused, cut off, or not the coordinator. */
const maxGapMs = 15_000;

export class Observer {
  readonly #deps: ObserverDependencies;
  readonly #list = new AgreedList();
  #last = { atMs: Number.NEGATIVE_INFINITY, appliedIndex: 0, members: new Map<string, Progress>() };

  constructor(deps: ObserverDependencies) {
    this.#deps = deps;
  }

  /** Rejects if etcd has no quorum. */
  async observe(nodes: readonly NodeFacts[], call: CallOptions): Promise<ObservedMember[]> {
    const members = await this.#list.read(this.#deps, call);
    const damaged = await this.#deps.findDamaged(call);
    const answers = await Promise.all(members.map((member) => this.#ask(member, nodes, call)));
    const atMs = this.#deps.clock.monotonicMs();
    const last = atMs - this.#last.atMs <= maxGapMs ? this.#last : undefined;
    const newestIndex = Math.max(...answers.map(({ status }) => status?.appliedIndex ?? 0));
    const startLimitMs = maxStartMs(Math.max(...answers.map(({ status }) => status?.fileBytes ?? 0)));
    this.#last = { atMs, appliedIndex: newestIndex, members: new Map() };
    return answers.map((each) => {
      const { member, node, status, list, report } = each;
      // Under load, a learner is always a little behind. It has caught up if it has all of the previous round.
      const state = stateOf(each, last?.appliedIndex ?? newestIndex);
      const before = last?.members.get(member.id);
      const appliedIndex = Math.max(status?.appliedIndex ?? 0, before?.appliedIndex ?? 0);
      const isStalled = state !== 'up' && last !== undefined && appliedIndex === before?.appliedIndex;
      const stalledMs = isStalled ? before.stalledMs + atMs - last.atMs : 0;
      const dissent =
        list === undefined || isDeepStrictEqual(list, members) ? undefined : JSON.stringify([members, list]);
      this.#last.members.set(member.id, { appliedIndex, stalledMs, dissent });
      // A change of members can make the lists differ once, but not twice in the same way.
      const damage = dissent !== undefined && dissent === before?.dissent ? 'outvoted' : damaged.get(member.id);
      const lacksSpace = report?.fullDisk !== undefined;
      const facts = { ...describe(each), node, stalledMs, lacksSpace, isDamaged: damage !== undefined };
      // With some damage, etcd neither ends nor ever answers, although the others have a quorum.
      const isStuck = !member.isLearner && Math.min(stalledMs, report?.startingMs ?? 0) >= startLimitMs;
      if (damage === 'outvoted' || isStuck) return { ...facts, state: 'broken' };
      return { ...facts, state: state === 'up' && facts.isDamaged ? 'down' : state };
    });
  }

  async #ask(member: EtcdMember, nodes: readonly NodeFacts[], call: CallOptions): Promise<Answers> {
    const { etcd, cluster, askNode } = this.#deps;
    const node = nodeOf(member, nodes);
    const status = await statusOf(this.#deps, { id: member.id, client: member.clientAddress }, call);
    const mayRead = status !== undefined && !member.isLearner;
    const listing = mayRead ? etcd.members(member.clientAddress, cluster, call) : Promise.resolve(undefined);
    const list = await answerOf(listing);
    const isOldCopy = await listing.then(
      () => false,
      (error: unknown) => isCopysetError(error) && error.details.member === 'old_copy',
    );
    const report = list !== undefined || node?.isUp !== true ? undefined : await answerOf(askNode(node, call));
    return { member, node, status, list, isOldCopy, report };
  }
}

/** A member has the name of its node, but only after its first start. */
export function nodeOf<Node extends Pick<NodeFacts, 'name' | 'peer'>>(member: EtcdMember, nodes: readonly Node[]) {
  return nodes.find(({ name, peer }) => (member.name === '' ? peer === member.peerAddress : name === member.name));
}

/** Returns undefined unless exactly this member answers at its address. */
export async function statusOf(
  { etcd, cluster }: MemberDependencies,
  { id, client }: Pick<ObservedMember, 'id' | 'client'>,
  call: CallOptions,
): Promise<MemberStatus | undefined> {
  const status = client === '' ? undefined : await answerOf(etcd.status(client, call));
  return status?.id === id && status.cluster === cluster ? status : undefined;
}

function stateOf({ member, status, list, isOldCopy, report }: Answers, wantedIndex: number): MemberFacts['state'] {
  if (list !== undefined) return 'up';
  if (isOldCopy) return 'broken';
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
  };
}
