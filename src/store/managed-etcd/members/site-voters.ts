/** The voters of a site's own etcd, as a running store sees them. It runs coordinator.ts, and serves the admin API. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { deadline } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobRunner, Round } from '../../../base/jobs/runner.ts';
import { hourMs } from '../../../base/units.ts';
import { readMemberChanges, updateMemberChanges } from '../../catalog/member-changes.ts';
import type { MemberChanges } from '../../catalog/records/member-changes.ts';
import { readSiteRecord, type SiteNode } from '../../catalog/records/site.ts';
import type { Cluster } from '../../cluster/cluster.ts';
import { disksByNode } from '../../cluster/lost-nodes.ts';
import type { DatabaseMembers } from '../../kv/members.ts';
import type { Storage } from '../../startup/storage.ts';
import type { ManagedNode } from '../managed-node.ts';
import { connectMembers, memberReportCall } from './connection.ts';
import { type ListedNode, MemberCoordinator } from './coordinator.ts';
import { answerOf, type MemberDependencies } from './dependencies.ts';
import { awaitedNodes, describeVoters, type VoterSurvey, whyVoterStays, whyWeaker } from './describe.ts';

export type SiteVotersOptions = {
  readonly runner: JobRunner;
  readonly node: ManagedNode;
  readonly cluster: Cluster;
  readonly storage: Storage;
};

const pauseMs = 1_000;
const pauseDuringChangeMs = 300;
const reportTimeoutMs = 1_000;
/** A command that waits for a voter to move outlasts the restart of another node. */
const maxBlockedMs = 60_000;

export class SiteVoters {
  readonly #options: SiteVotersOptions;
  readonly #deps: MemberDependencies;

  /** Starts the coordinator's job, which `stack` stops. */
  constructor(stack: AsyncDisposableStack, options: SiteVotersOptions) {
    const { node, cluster, storage } = options;
    this.#options = options;
    this.#deps = { ...connectMembers(stack, node)(), kv: storage.repair.kv };
    const { clock } = this.#deps;
    const coordinator = new MemberCoordinator({
      ...this.#deps,
      quotaBytes: node.quotaBytes,
      lostAfterMs: cluster.lostAfterMs,
      listNodes: (changes, call) => this.#listNodes(changes, call),
      askNode: ({ address }, call) => node.ask(address, memberReportCall, undefined, call),
    });
    const isCoordinator = () => cluster.coordinator === cluster.name && cluster.problem === undefined;
    const round: Round = async ({ signal }) => {
      while (isCoordinator() && (await coordinator.round({ signal })))
        await clock.sleep(pauseDuringChangeMs, { signal });
      if (isCoordinator()) await this.#dropOutdatedFlags({ signal });
    };
    stack.use(
      options.runner.every(
        'voters of etcd',
        { on: 'coordinator', withOldCatalog: 'run', pauseMs, isUrgent: true, stalledAfterMs: hourMs },
        round,
      ),
    );
  }

  /** Describes the voters for `status`. A voter that is about to be removed or blocked is not counted on. */
  async describe(call: CallOptions): Promise<DatabaseMembers> {
    const survey = await this.#survey(call);
    using limit = deadline(this.#deps.clock, reportTimeoutMs, 'asking the nodes about their members', call);
    const failureOf = async ({ name, address }: ListedNode) => {
      const report = await answerOf(this.#options.node.ask(address, memberReportCall, undefined, limit));
      return report?.joinFailure === undefined ? [] : [{ node: name, reason: report.joinFailure }];
    };
    const failures = (await Promise.all(awaitedNodes(survey).map(failureOf))).flat();
    const slowDisks = this.#options.node.disks.slow.map(({ disk }) => disk);
    return describeVoters({ ...survey, failures, slowDisks });
  }

  /** Returns sentences that say why the catalog would suffer if this node left, or undefined if it would not. */
  async whyNeeded(name: string, call: CallOptions): Promise<string | undefined> {
    const survey = await this.#survey(call);
    return whyVoterStays(name, survey) ?? whyWeaker(name, survey);
  }

  /** Lets the node's voter move to another node. The node counts as leaving while it has no disks in use. */
  async markLeaving(name: string, call: CallOptions): Promise<void> {
    const { kv } = this.#deps;
    const id = (await readSiteRecord(kv, call)).nodes.find((node) => node.name === name)?.id;
    if (id === undefined || (await readMemberChanges(kv, call)).changes.leaving.includes(id)) return;
    await updateMemberChanges(kv, ({ leaving }) => ({ leaving: [...new Set([...leaving, id])] }), call);
  }

  /**
   * Waits until the node has no member, or is in use again. Rejects with `precondition_failed` if the voter cannot move
   * for a minute. The site then goes on trying by itself.
   */
  async waitUntilLeft(name: string, call: CallOptions): Promise<void> {
    const { clock } = this.#deps;
    for (let unblockedMs = clock.monotonicMs(); !this.#hasActiveDisks(name); await clock.sleep(pauseMs, call)) {
      await this.markLeaving(name, call);
      const survey = await this.#survey(call);
      if (!survey.listed.some((member) => member.name === name)) return;
      const refusal = whyVoterStays(name, survey);
      if (refusal === undefined) unblockedMs = clock.monotonicMs();
      else if (clock.monotonicMs() - unblockedMs > maxBlockedMs)
        throw new CopysetError('precondition_failed', `The data has moved, but keep node ${name} running. ${refusal}`);
    }
  }

  async #survey(call: CallOptions): Promise<VoterSurvey> {
    const { changes } = await readMemberChanges(this.#deps.kv, call);
    const [nodes, listed, database] = await Promise.all([
      this.#listNodes(changes, call),
      this.#deps.listMembers(call),
      this.#options.cluster.surveyDatabase(),
    ]);
    if (database === undefined) throw new CopysetError('bug', 'etcd has not described its members');
    return { changes, nodes, listed, database };
  }

  async #listNodes({ leaving }: MemberChanges, call: CallOptions): Promise<ListedNode[]> {
    const { nodes } = await readSiteRecord(this.#deps.kv, call);
    return nodes.map(({ name, id, peer, address }) => {
      const state = this.#options.cluster.nodes.find((node) => node.name === name);
      return {
        name,
        peer,
        address,
        zone: state?.heartbeat.zone,
        rack: state?.heartbeat.rack,
        isUp: state?.isLive === true,
        isInMaintenance: state?.isInMaintenance === true,
        isLeaving: leaving.includes(id) && !this.#hasActiveDisks(name),
      };
    });
  }

  /** A node no longer counts as leaving once it is forgotten or stores data again, as after `node drain --undo`. */
  async #dropOutdatedFlags(call: CallOptions): Promise<void> {
    const { kv } = this.#deps;
    const { changes, commitOf } = await readMemberChanges(kv, call);
    if (changes.leaving.length === 0) return;
    const isLeaving = ({ id, name }: SiteNode) => changes.leaving.includes(id) && !this.#hasActiveDisks(name);
    const leaving = (await readSiteRecord(kv, call)).nodes.filter(isLeaving).map(({ id }) => id);
    if (leaving.length < changes.leaving.length) await kv.commit(commitOf({ leaving }), call);
  }

  #hasActiveDisks(name: string): boolean {
    const disks = disksByNode(this.#options.storage.registry).get(name) ?? [];
    return disks.some(({ entry }) => entry.state === 'active');
  }
}
