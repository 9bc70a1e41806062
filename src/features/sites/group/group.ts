/**
 * This node's part in a group of sites. The class connects the files of this folder, and runs the job that follows the
 * group's record: while the site is in a group, the node listens for other sites and greets them.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { deadline, settlesWithin } from '../../../base/clock.ts';
import { type CopysetError, toCopysetError, unlessNotFound } from '../../../base/errors.ts';
import { type BackgroundJob, Rest } from '../../../base/jobs/runner.ts';
import type { GroupService, GroupStatus, GroupTakeOver, JoinedGroup } from '../../../contracts/admin/group-service.ts';
import { throwIfUnconfirmed } from '../../../contracts/admin/unconfirmed-sites.ts';
import { type GroupRecord, type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import { type Kv, withCommit } from '../../../store/kv/kv.ts';
import { answering, type BlockMethod, type GroupView, type PeerMethod } from '../peers.ts';
import type { AccessKeyComparison } from '../replication.ts';
import { followAccount } from './account.ts';
import { endPair, forgetGroup, protectPair, refuseToAbandon, withLimit, withoutName } from './changes.ts';
import { compareAccessKeys } from './compare-access-keys.ts';
import { type Departures, refuseLeaving, refuseRemoval, refuseReplacement } from './departures.ts';
import type { Dependents, GroupDependencies, OtherCallers } from './dependencies.ts';
import { readDuplicates } from './duplicates.ts';
import { finishReplacement } from './finish-replacement.ts';
import { Greetings } from './greetings.ts';
import { GroupRecords, noGroup } from './group-records.ts';
import { describeGroup } from './group-status.ts';
import { keyCatalog, readKeyChanges } from './history.ts';
import { parseInvitation } from './invitation.ts';
import { answerJoin, invite } from './invite.ts';
import { join } from './join.ts';
import { SiteListener } from './listener.ts';
import { copying, greeting, handingOver, joining } from './messages.ts';
import { answerHandOver, noteFormerHome, type TakeOverInput, takeOver } from './move-home.ts';
import { findCaller, findRoute } from './pair-keys.ts';
import type { Revocation } from './records.ts';
import { findUnconfirmed, followRevocations, revokeHere } from './revocations.ts';
import { forcedOutOf, homeOf, isHome, limitFor, membersOf, partnerOf, peersOf, removedError } from './site-list.ts';
import { connectToPeers, type PeerClient } from './wire/connect.ts';
import { listenForPeers } from './wire/listen.ts';

const pauseMs = 1_000;
/** Nodes other than the coordinator greet less often, because they need the answers only for `status`. */
const roundsPerIdleGreeting = 5;
/** A start or a command waits this long for sites and nodes whose answer it does not need. */
const courtesyMs = 3_000;
const probeMs = 500;
const pollMs = 50;

export class Group {
  readonly peers: PeerClient;
  /** The catalog through which the admin API must change access keys. */
  readonly keyCatalog: Kv;
  readonly accessKeys: AccessKeyComparison;
  readonly #records: GroupRecords;
  readonly #listener: SiteListener;
  readonly #greetings: Greetings;
  readonly #others: OtherCallers;
  readonly #dependents: Dependents;
  /** The job must not close the listener while a command is about to store the group. */
  readonly #lock = new Semaphore('changes of the group', 1, 100);
  #methods: readonly PeerMethod[] = [];
  #blockMethods: readonly BlockMethod[] = [];
  #job: BackgroundJob | undefined;
  #rounds = 0;
  #failure: string | undefined;

  constructor(deps: GroupDependencies, others: OtherCallers, dependents: Dependents) {
    this.#others = others;
    this.#dependents = dependents;
    const { clock, log, blockThreads, blockMemory, blockAnswerBytes } = deps;
    const records = new GroupRecords(deps);
    const limitOf = (name: string) => records.latest && limitFor(records.latest.group, name);
    const peers = connectToPeers({
      clock,
      log,
      limitOf,
      blockThreads,
      blockMemory,
      findRoute: (site) => records.latest && findRoute(records.latest, site),
    });
    const listener = new SiteListener(records, (listen) =>
      listenForPeers({
        listen,
        clock,
        log,
        limitOf,
        auditing: records.deps.auditing,
        whyUnfit: deps.whyUnfit,
        methods: this.#methods,
        blockMethods: this.#blockMethods,
        blockThreads,
        blockAnswerBytes,
        findCaller: (identity) =>
          others.findCaller(identity) ?? (records.latest && findCaller(records.latest, identity)),
        refreshCallers: async () => void (await Promise.all([records.read({}), others.refresh({})])),
      }),
    );
    const readAddresses = (options: CallOptions) => listener.readAddresses(options);
    this.#greetings = new Greetings({
      records,
      peers,
      readAddresses,
      wake: () => this.wake(),
      onRemoved: dependents.followGroup,
    });
    const catalog = keyCatalog(deps);
    const commit: Kv['commit'] = (change, options) => catalog.commit(change, options).finally(() => this.wake());
    this.#records = records;
    this.#listener = listener;
    this.peers = peers;
    this.accessKeys = compareAccessKeys(records, this.#greetings);
    this.keyCatalog = withCommit(catalog, commit);
  }

  /**
   * Serves these methods to other sites, besides the group's own. It first waits a moment for the other sites, so that
   * a site that was down or restored learns which keys were revoked before it serves clients.
   */
  async start(
    { methods, blockMethods }: Pick<OtherCallers, 'methods' | 'blockMethods'>,
    options: CallOptions,
  ): Promise<void> {
    const records = this.#records;
    this.#blockMethods = [...this.#others.blockMethods, ...blockMethods];
    this.#methods = [
      answering(greeting, (request, peer, call) => this.#greetings.answer(request, peer, call)),
      answering(copying, (request, peer, call) => this.#greetings.answerCopy(request, peer, call)),
      answering(joining, (request, peer, call) => answerJoin(this.#departures, request, peer, call)),
      answering(handingOver, (request, peer, call) => answerHandOver(records, request, peer, call)),
      ...this.#others.methods,
      ...methods,
    ];
    await finishReplacement(records, options);
    await this.#locked(() => this.#followRecord(options), options);
    await this.#greetAll(options);
    this.#job = records.deps.runner.every(
      'group',
      { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true },
      (call) => this.#round(call),
    );
  }

  async stop(): Promise<void> {
    await this.#job?.stop();
    await this.#greetings.stop();
    await this.#listener.close();
    await this.peers.close();
  }

  /** Makes this node greet the other sites now, so that they notice a change at once. */
  wake(): void {
    this.#rounds = 0;
    this.#job?.wake();
  }

  /**
   * Opens the listener, for example for an edge that was just added. Returns the addresses of the nodes that listen.
   */
  async listen(options: CallOptions): Promise<string[]> {
    await this.#locked(() => this.#listener.open(options), options);
    await this.#waitForAllNodes(options);
    return this.readAddresses(options);
  }

  /** Waits a moment until the other nodes listen too, because a load balancer may lead a caller to any of them. */
  async #waitForAllNodes(options: CallOptions): Promise<void> {
    for (let waitedMs = 0; waitedMs < courtesyMs && !(await this.#listener.hasAllNodes(options)); waitedMs += pollMs)
      await this.#records.deps.clock.sleep(pollMs, options);
  }

  readAddresses(options: CallOptions): Promise<string[]> {
    return this.#listener.readAddresses(options);
  }

  /** Reads the group from the catalog. Resolves with undefined if this site is in none, or was removed. */
  async view(options: CallOptions = {}): Promise<GroupView | undefined> {
    const group = (await this.#records.read(options))?.record;
    const peerOf = ({ name, number }: GroupRecord['sites'][number]) => ({ name, number });
    if (group === undefined || selfOf(group).isRemoved === true) return undefined;
    return {
      id: group.id,
      self: peerOf(selfOf(group)),
      sites: membersOf(group).map(peerOf),
      forcedOut: forcedOutOf(group),
      home: homeOf(group).name,
      partner: partnerOf(group, selfOf(group))?.name,
    };
  }

  /** A sentence that says that this site was removed, or undefined if it was a member at this node's last read. */
  get removal(): string | undefined {
    const group = this.#records.latest?.group;
    return group && selfOf(group).isRemoved === true ? 'this site was removed from its group' : undefined;
  }

  /** Rejects with `precondition_failed` if this site is in no group, or was removed. */
  async requireMember(options: CallOptions = {}): Promise<void> {
    const group = (await this.#records.read(options))?.record;
    if (group === undefined) throw noGroup();
    if (selfOf(group).isRemoved === true) throw removedError(group);
  }

  /** Resolves with undefined if this site is in no group. It calls no other site. */
  async status(options: CallOptions = {}): Promise<GroupStatus | undefined> {
    const group = (await this.#records.read(options))?.record;
    if (group === undefined) return undefined;
    const duplicates = await readDuplicates(this.#records.deps, options);
    const facts = { nowMs: this.#records.deps.clock.wallMs(), ownFailure: this.#failure, duplicates };
    const described = describeGroup(group, { ...facts, contactWith: (site) => this.#greetings.judge(site) });
    return { ...described, ...(await this.#dependents.activeSite(options)) };
  }

  /** Greets the other sites, so that `status` shows a site that has just stopped. It does not wait for slow answers. */
  async probe(options: CallOptions = {}): Promise<void> {
    const group = (await this.#records.read(options))?.record;
    if (group === undefined) return;
    const probes = Promise.all(peersOf(group).map((site) => this.#greetings.probe(site)));
    await settlesWithin(probes, probeMs, { ...options, clock: this.#records.deps.clock });
  }

  /** Makes this site the group's home. `GroupService.takeOverGroup` has the details. */
  async takeOver(input: TakeOverInput, options: CallOptions = {}): Promise<GroupTakeOver> {
    const records = this.#records;
    const move = await takeOver({ records, greetings: this.#greetings, peers: this.peers }, input, options);
    if (input.dryRun !== true) await followRevocations(records, [], options);
    return move;
  }

  /** This and the next four methods are described in `KeyGroup`. */
  revokeHere(revocation: Pick<Revocation, 'accessKeyId' | 'isRemoval'>, options: CallOptions): Promise<void> {
    return revokeHere(this.#records, revocation, options);
  }

  async isRevoking(id: string, options: CallOptions): Promise<boolean> {
    const { revocations = [] } = (await this.#records.require(options)).position.record;
    return revocations.some(({ accessKeyId }) => accessKeyId === id);
  }

  async hasChanged(accessKeyId: string, options: CallOptions): Promise<boolean> {
    const group = (await this.#records.read(options))?.record;
    return group !== undefined && (await readKeyChanges(this.#records.deps.kv, group.id, options)).has(accessKeyId);
  }

  async findUnconfirmed(accessKeyId: string | undefined, options: CallOptions): Promise<string[]> {
    if ((await this.#records.read(options)) === undefined) return [];
    const askPosition = (site: SiteEntry, call: CallOptions) => this.#greetings.askPosition(site, call);
    return findUnconfirmed(this.#records, { accessKeyId, askPosition }, options);
  }

  confirmKeys(options: CallOptions): Promise<void> {
    return this.#dependents.confirmKeys(options);
  }

  /** Makes the group's home stay in this site, instead of waiting for `copyset failback`. */
  async forgetFormerHome(options: CallOptions): Promise<void> {
    await noteFormerHome(this.#records, undefined, options);
  }

  readonly service: GroupService = {
    takeOverGroup: (input, options) => this.takeOver(input, options),
    inviteSite: async (input, options = {}) => {
      if (input.replace === true && input.force !== true)
        await refuseReplacement(this.#departures, input.name, options);
      const deps = { records: this.#records, listener: this.#listener };
      const invitation = await this.#locked(() => invite(deps, input, options), options);
      await this.#waitForAllNodes(options);
      return invitation;
    },
    joinSite: ({ invitation }, options = {}) => this.#join(invitation, options),
    listSites: (_, options = {}) => this.#requireStatus(options),
    removeSite: async ({ name, force }, options = {}) => {
      if (force !== true) await refuseRemoval(this.#departures, name, options);
      const removal = this.#change((group) => withoutName(group, name, force), options);
      // A repetition finds no such site, but must still report who has not heard of its removal.
      await removal.catch(unlessNotFound);
      const { group } = await this.#records.require(options);
      if (group.sites.some((site) => site.name === name && site.isRemoved === true))
        throwIfUnconfirmed(await this.findUnconfirmed(undefined, options), `site ${name}`);
      return await removal;
    },
    limitSite: ({ name, bytesPerSecond }, options = {}) =>
      this.#change((group) => withLimit(group, name, bytesPerSecond), options),
    protectSites: (change, options = {}) => {
      const { clock, arbiter } = this.#records.deps;
      const nowMs = clock.wallMs();
      if (change.stop === true) return this.#change((group) => endPair(group, change, nowMs), options);
      const facts = { nowMs, hasArbiter: arbiter !== undefined };
      return this.#change((group) => protectPair(group, change, facts), options);
    },
    leaveGroup: async ({ force }, options = {}) => {
      if (force !== true) await refuseLeaving(this.#departures, options);
      return this.#locked(() => this.#leave(force, options), options);
    },
  };

  get #departures(): Departures {
    return { records: this.#records, greetings: this.#greetings, dependents: this.#dependents };
  }

  async #join(text: string, options: CallOptions): Promise<JoinedGroup> {
    const records = this.#records;
    const listener = this.#listener;
    const { account } = records.deps;
    const { key } = account.current;
    await this.#locked(async () => {
      await join({ records, listener }, parseInvitation(text), options);
      await followAccount(records.deps, (await records.require(options)).secrets, options);
    }, options);
    // The other nodes of this site listen after they have switched to the group's root key.
    await this.#waitForAllNodes(options);
    await listener.publish(options);
    await this.#greetings.greetAgain(homeOf((await records.require(options)).group), options);
    await this.#waitUntilKnown(options);
    return { ...(await this.#requireStatus(options)), tookRootKey: key !== account.current.key };
  }

  /**
   * Waits a moment until this site has the group's access keys, and until the other sites accept it, which they do once
   * they have copied the list of sites from the home.
   */
  async #waitUntilKnown(options: CallOptions): Promise<void> {
    const { clock } = this.#records.deps;
    for (const startedAtMs = clock.monotonicMs(); clock.monotonicMs() - startedAtMs < courtesyMs;) {
      await this.#greetAll(options);
      const { group, position } = await this.#records.require(options);
      const isRefused = peersOf(group).some(
        (site) => this.#greetings.contactWith(site).failure?.code === 'site.refused',
      );
      if (!isRefused && position.record.copied !== undefined) return;
      await clock.sleep(2 * pollMs, options);
    }
  }

  async #leave(force: boolean | undefined, options: CallOptions) {
    const { kv, clock } = this.#records.deps;
    let isHomeInformed: boolean | undefined;
    for (;;) {
      const stored = await this.#records.read(options);
      if (stored === undefined) throw noGroup();
      const group = stored.record;
      refuseToAbandon(group);
      using limit = deadline(clock, courtesyMs, "telling the group's home", options);
      isHomeInformed ??=
        isHome(group) ||
        selfOf(group).isRemoved === true ||
        (await this.#greetings.sayGoodbye(homeOf(group), { signal: limit.signal, force }).then(
          () => true,
          () => false, // Leaving must work when the home is gone. The caller learns that it was not informed.
        ));
      if (!(await forgetGroup(kv, stored, options))) continue;
      await this.#dependents.followGroup(options);
      await this.#followRecord(options);
      return { self: selfOf(group).name, home: homeOf(group).name, isHomeInformed };
    }
  }

  async #change(edit: (group: GroupRecord) => GroupRecord, options: CallOptions): Promise<GroupStatus> {
    await this.#records.change(({ group }) => edit(group), options);
    this.wake();
    return this.#requireStatus(options);
  }

  async #requireStatus(options: CallOptions): Promise<GroupStatus> {
    const status = await this.status(options);
    if (status === undefined) throw noGroup();
    return status;
  }

  async #round(options: CallOptions): Promise<Rest | undefined> {
    await this.#locked(() => this.#followRecord(options), options);
    this.#greetings.followRole();
    const isDue = this.#rounds++ % roundsPerIdleGreeting === 0 || this.#records.deps.isCoordinator();
    const group = this.#records.latest?.group;
    // A site that does not answer must not delay the greetings of the others.
    for (const site of group && isDue ? peersOf(group) : []) void this.#greetings.greet(site);
    return group === undefined ? new Rest((call) => this.#isUnused(call)) : undefined;
  }

  async #isUnused(options: CallOptions): Promise<boolean> {
    this.#greetings.followRole();
    if (this.#listener.isOpen || this.#failure !== undefined) return false;
    const [group, hasOthers] = await Promise.all([this.#records.read(options), this.#others.mayHaveAny(options)]);
    return group === undefined && !hasOthers;
  }

  async #greetAll(options: CallOptions): Promise<void> {
    const group = this.#records.latest?.group;
    if (group === undefined) return;
    const greet = async (site: SiteEntry) => {
      await this.#greetings.greet(site, { mustCopy: true });
      // The answer may have named a new home, which this site may not even have known.
      const now = this.#records.latest?.group;
      if (now && now.home !== group.home && !isHome(now)) await this.#greetings.greetAgain(homeOf(now), {});
    };
    const all = Promise.all(peersOf(group).map(greet));
    await settlesWithin(all, courtesyMs, { ...options, clock: this.#records.deps.clock });
  }

  /** Makes this node's account and listener fit the record. What it cannot do becomes a problem in `status`. */
  async #followRecord(options: CallOptions): Promise<void> {
    const records = this.#records;
    const [group, hasOthers] = await Promise.all([records.read(options), this.#others.refresh(options)]);
    if (group === undefined && !hasOthers) {
      this.#failure = undefined;
      return this.#listener.close();
    }
    const failures: CopysetError[] = [];
    const note = (error: unknown) => void failures.push(toCopysetError(error));
    if (group !== undefined) {
      await records
        .require(options)
        .then(({ secrets }) => followAccount(records.deps, secrets, options))
        .catch(note);
    }
    await this.#listener
      .open(options)
      .then(() => (records.deps.isCoordinator() ? this.#listener.publish(options) : undefined))
      .catch(note);
    const [error] = failures;
    if (error !== undefined && error.message !== this.#failure && options.signal?.aborted !== true)
      records.deps.log.warn('This node cannot do its part in the group of sites.', { error });
    this.#failure = error?.message;
  }

  async #locked<T>(work: () => Promise<T>, options: CallOptions): Promise<T> {
    using _ = await this.#lock.acquire(1, options);
    return await work();
  }
}
