/** What the coordinator knows when it chooses the next change of etcd's members. */

/** A node that the site has admitted. */
export type NodeFacts = {
  readonly name: string;
  /** The `host:port` of the node port. */
  readonly address: string;
  /** The `host:port` at which other members would call the node's member. */
  readonly peer: string;
  readonly zone: string | undefined;
  readonly rack: string | undefined;
  readonly isUp: boolean;
  readonly isInMaintenance: boolean;
  /** Whether an operator has drained or replaced the node. */
  readonly isLeaving: boolean;
  /** The time since a learner on this node was last given up. It is infinite if that never happened. */
  readonly sinceFailureMs: number;
};

export type MemberFacts = {
  readonly id: string;
  /** The name of the member's node, or its peer address if the node is unknown. */
  readonly name: string;
  /** Undefined if the node was forgotten. */
  readonly node: NodeFacts | undefined;
  /** The peer address that etcd has recorded. */
  readonly peer: string;
  readonly isLearner: boolean;
  readonly isLeader: boolean;
  /**
   * - `up`: it has just answered, and has caught up.
   * - `down`: it does not answer or is behind, or is suspected of damage. It may recover.
   * - `broken`: its node cannot run it, for example because the directory is empty, or a majority has other data.
   */
  readonly state: 'up' | 'down' | 'broken';
  /** Whether its data is suspected or known to be wrong. */
  readonly isDamaged: boolean;
  /** For how long the member has been neither up nor catching up. */
  readonly stalledMs: number;
  /** Whether the member is not up, and its node's system disk is full. */
  readonly lacksSpace?: boolean;
  /** The size of the database file, and the part of it that is in use. Both are 0 if the member does not answer. */
  readonly fileBytes: number;
  readonly usedBytes: number;
  /** The time since the member was last told to defragment. It is infinite if that never happened. */
  readonly sinceDefragmentMs: number;
};

export type Facts = {
  readonly nodes: readonly NodeFacts[];
  readonly members: readonly MemberFacts[];
  /** The ids of the members whose removal is recorded. */
  readonly removing: readonly string[];
  /** The id of the member that has been told to defragment, and has not finished. */
  readonly defragmenting: string | undefined;
  readonly quotaBytes: number;
  /** The time after which a voter that is down is replaced. */
  readonly lostAfterMs: number;
};

/** etcd reads its whole file before it answers. This time is enough at 3 MiB/s. */
export function maxStartMs(fileBytes: number): number {
  return 60_000 + readingMs(fileBytes);
}

/** A member shows no progress while it receives the leader's file, nor while it reads that file. */
export function maxCatchUpMs({ members }: Pick<Facts, 'members'>): number {
  return 2 * readingMs(Math.max(0, ...members.map(({ fileBytes }) => fileBytes)));
}

function readingMs(fileBytes: number): number {
  return Math.ceil(fileBytes / 3_000);
}

export function votersOf({ members }: Pick<Facts, 'members'>): MemberFacts[] {
  return members.filter(({ isLearner }) => !isLearner);
}

/** Whether the site can count on the member now. */
export function isWorking({ id, state }: MemberFacts, { defragmenting }: Facts): boolean {
  return state === 'up' && id !== defragmenting;
}

/** Whether every voter works and none is about to be stopped, so that the site can spare one by choice. */
export function canSpareVoter(facts: Facts, spared: MemberFacts): boolean {
  return votersOf(facts).every(
    (voter) => isWorking(voter, facts) && (voter === spared || voter.node?.isInMaintenance !== true),
  );
}
