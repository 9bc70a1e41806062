/**
 * Changes the members of the site's etcd. The problem is that etcd's member calls have no conditions, while two nodes
 * can both believe that they are the coordinator, and any call can arrive late. If each of them removed another voter,
 * the quorum could be lost. So every round has these steps:
 *
 * 1. Read the record of changes, and only then ask etcd for its members.
 * 2. Choose one step (core/next-step.ts).
 * 3. Commit the record, on condition that it is unchanged. Of two coordinators that have read it, only one continues.
 * 4. Call etcd. Removals and promotions name a member id, which is never used again.
 *
 * A late removal therefore does what the record demands of every later coordinator. A late promotion meets a learner
 * that later coordinators deal with before they change any voter. A late addition creates a learner, which has no vote,
 * and is removed unless it is wanted. A round that is interrupted leaves nothing that the next one cannot see.
 */
import { assert } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { type ReadChanges, readMemberChanges } from '../../catalog/member-changes.ts';
import { maintenanceKey } from '../../catalog/records/lease.ts';
import type { MemberChanges } from '../../catalog/records/member-changes.ts';
import { absent } from '../../catalog/stored.ts';
import { type Facts, isWorking, type MemberFacts, type NodeFacts, votersOf } from './core/facts.ts';
import { hasFailed, nextStep, type Step } from './core/next-step.ts';
import { answerOf, clientsLeaveMs, unresolvedDamage } from './dependencies.ts';
import { type ObservedMember, Observer, type ObserverDependencies, statusOf } from './observer.ts';

export type ListedNode = Omit<NodeFacts, 'sinceFailureMs'>;

export type CoordinatorDependencies = ObserverDependencies &
  Pick<Facts, 'quotaBytes' | 'lostAfterMs'> & {
    /** Reads the admitted nodes from the catalog. */
    readonly listNodes: (changes: MemberChanges, call: CallOptions) => Promise<readonly ListedNode[]>;
  };

type Member = MemberFacts & ObservedMember;
type Observed = Omit<Facts, 'members'> & { readonly members: readonly Member[] };

/** etcd refuses most changes for five seconds after the previous one. Only longer refusals are worth a warning. */
const usualRefusalMs = 30_000;

/** The result of verifying the voters, which costs a pass over the catalog, is used for this long. */
const verifiedForMs = 30_000;

export class MemberCoordinator {
  readonly #deps: CoordinatorDependencies;
  readonly #observer: Observer;
  /** Both maps have times of the monotonic clock, by the name of the node. */
  readonly #failedAtMs = new Map<string, number>();
  readonly #defragmentedAtMs = new Map<string, number>();
  /** The step that is being repeated until etcd accepts it. */
  #current: { readonly text: string; readonly sinceMs: number } | undefined;
  #verified: { readonly voters: string; readonly untilMs: number; readonly problem: string | undefined } | undefined;

  constructor(deps: CoordinatorDependencies) {
    this.#deps = deps;
    this.#observer = new Observer(deps);
  }

  /** Takes at most one step. Returns whether the members are changing, so that the next round should follow soon. */
  async round(call: CallOptions): Promise<boolean> {
    const { kv, clock } = this.#deps;
    const read = await readMemberChanges(kv, call);
    const facts = await this.#observe(read.changes, call);
    const step = nextStep(facts);
    const callee = calleeFor(step, facts);
    if (callee === undefined) return false;
    if (step === undefined) {
      this.#current = undefined;
      return facts.members.some(({ isLearner }) => isLearner);
    }
    if (step.kind === 'add' && (await this.#passOverIfFull(step.node, call))) return false;
    if (step.kind === 'add' && !(await this.#verifyVoters(facts, call))) return false;
    if (!(await this.#record(step, { read, facts }, call))) return true;
    const sinceMs = this.#announce(step);
    try {
      await this.#perform(step, { facts, callee }, call);
    } catch (error) {
      const isRefused = isCopysetError(error, 'busy', 'precondition_failed', 'not_found');
      if (!isRefused || clock.monotonicMs() - sinceMs > usualRefusalMs) throw error;
    }
    return true;
  }

  /** A learner would fail on a full disk, so its node is treated as if that had happened. */
  async #passOverIfFull(node: NodeFacts, call: CallOptions): Promise<boolean> {
    const { askNode, clock } = this.#deps;
    if ((await answerOf(askNode(node, call)))?.fullDisk === undefined) return false;
    this.#failedAtMs.set(node.name, clock.monotonicMs());
    return true;
  }

  async #observe(changes: MemberChanges, call: CallOptions): Promise<Observed> {
    const { clock, listNodes, quotaBytes, lostAfterMs } = this.#deps;
    const since = (atMs = Number.NEGATIVE_INFINITY) => clock.monotonicMs() - atMs;
    const listed = await listNodes(changes, call);
    const nodes = listed.map((node) => ({ ...node, sinceFailureMs: since(this.#failedAtMs.get(node.name)) }));
    const observed = await this.#observer.observe(nodes, call);
    const ids = observed.map(({ id }) => id);
    return {
      nodes,
      members: observed.map((each) => ({ ...each, sinceDefragmentMs: since(this.#defragmentedAtMs.get(each.name)) })),
      removing: ids.filter((id) => changes.removing.includes(id)),
      defragmenting: ids.find((id) => id === changes.defragmenting),
      quotaBytes,
      lostAfterMs,
    };
  }

  /**
   * A new member copies the leader, so damage that nobody has noticed would gain a second vote. Returns whether all
   * voters agree, and rejects with `catalog.damaged` if they have damage that no majority resolves.
   */
  async #verifyVoters(facts: Facts, call: CallOptions): Promise<boolean> {
    const { kv, clock } = this.#deps;
    const voters = facts.members.map(({ id }) => id).join();
    if (this.#verified?.voters !== voters || clock.monotonicMs() > this.#verified.untilMs) {
      const verification = await kv.verify({ ...call, needsAllMembers: true }).catch((error: unknown) => {
        if (!isCopysetError(error, 'kv.unreachable')) throw error;
      });
      if (verification === undefined) return false;
      const found = unresolvedDamage(verification);
      if (found === undefined && verification.members.some(({ state }) => state !== 'agrees')) return false;
      this.#verified = { voters, untilMs: clock.monotonicMs() + verifiedForMs, problem: found };
    }
    const { problem } = this.#verified;
    if (problem === undefined) return true;
    throw new CopysetError('catalog.damaged', `No member of etcd is added, because it could copy damage: ${problem}`);
  }

  /** Returns false if the decision is outdated, because of another coordinator or an operator. */
  async #record(step: Step, { read, facts }: { read: ReadChanges; facts: Facts }, call: CallOptions): Promise<boolean> {
    const { kv, clock } = this.#deps;
    assert(facts.removing.length === 0 || step.kind === 'remove', 'a recorded removal comes before all other steps');
    assert(facts.defragmenting === undefined || step.kind !== 'defragment', 'one member defragments at a time');
    const removing = [...new Set([...facts.removing, ...(step.kind === 'remove' ? [step.member.id] : [])])];
    const defragmenting = step.kind === 'defragment' ? step.member.id : facts.defragmenting;
    // `node maintenance on` sets its flag and then reads this record, so one of the two sees the other.
    const inService = votersOf(facts).filter(({ node }) => node?.isInMaintenance === false);
    const unmarked = inService.map(({ name }) => absent(maintenanceKey(name)));
    const { committed } = await kv.commit(read.commitOf({ removing, defragmenting }, unmarked), call);
    if (!committed) return false;
    if (step.kind === 'defragment') this.#defragmentedAtMs.set(step.member.name, clock.monotonicMs());
    if (step.kind === 'remove' && hasFailed(step.member, facts))
      this.#failedAtMs.set(step.member.name, clock.monotonicMs());
    return true;
  }

  /** Logs a step once, however often it is repeated. Returns the time of its first attempt. */
  #announce(step: Step): number {
    const { log, clock } = this.#deps;
    const node = step.kind === 'add' ? step.node.name : step.member.name;
    const text = `${step.kind} ${node}`;
    if (this.#current?.text !== text) {
      this.#current = { text, sinceMs: clock.monotonicMs() };
      log.info('Changing the members of etcd.', { step: step.kind, node });
    }
    return this.#current.sinceMs;
  }

  /** A defragmentation needs no call here, because the member's own node runs it (own-member.ts). */
  async #perform(step: Step, { facts, callee }: { facts: Observed; callee: Member }, call: CallOptions): Promise<void> {
    const { etcd, clock } = this.#deps;
    if (step.kind === 'add') return etcd.addLearner(callee.client, step.node.peer, call);
    const member = facts.members.find(({ id }) => id === step.member.id);
    assert(member !== undefined, 'a step names a member that etcd has listed');
    // The commit may have taken long, so the learner must answer once more.
    if (step.kind === 'promote' && (await statusOf(this.#deps, member, call)) !== undefined)
      await etcd.promote(callee.client, member.id, call);
    if (step.kind !== 'remove') return;
    const hasClients = member.state === 'up' && !member.isLearner && !facts.removing.includes(member.id);
    // After this pause, the next round checks again that the removal is safe.
    if (hasClients) return clock.sleep(clientsLeaveMs, call);
    // A member that is blocked can still believe that it leads.
    if (member.isLeader && !callee.isLeader) await etcd.moveLeader(member.client, callee.id, call);
    await etcd.remove(callee.client, member.id, call);
  }
}

/** Returns the voter that gets the call: if possible the leader, and never the one that is removed. */
function calleeFor(step: Step | undefined, facts: Observed): Member | undefined {
  const removed = step?.kind === 'remove' ? step.member : undefined;
  const working = facts.members.filter((member) => !member.isLearner && isWorking(member, facts) && member !== removed);
  return working.find(({ isLeader }) => isLeader) ?? working[0];
}
