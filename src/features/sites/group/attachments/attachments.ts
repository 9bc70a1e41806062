/**
 * Moves targets and edges, which are called *attachments* here, between the sites of a group. Every site keeps a copy
 * of the definitions of all of them, so that it can take them over when their hosting site is down.
 * docs/design/failover.md explains the design.
 *
 * Guarantees
 * - Sites that reach each other, directly or through others, agree on the hosting site and the definition within
 *   seconds.
 * - Without `force`, the previous hosting site has stopped before the next one begins.
 * - After a forced move, the previous hosting site stops when it hears of the move. What it has changed meanwhile is
 *   lost, except that an edge which any site has removed stays removed.
 */
import { present } from '../../../../base/assert.ts';
import { type CallOptions, raceAbort, throwIfAborted } from '../../../../base/async/abort.ts';
import { deadline, settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../../base/errors.ts';
import { type BackgroundJob, Rest, type Round } from '../../../../base/jobs/runner.ts';
import { newId } from '../../../../contracts/storage/ids.ts';
import { type AttachmentRecord, maxEdges, type TargetChecks } from '../../../../store/catalog/records/attachment.ts';
import { bucketCodec, bucketKey } from '../../../../store/catalog/records/bucket.ts';
import { type GroupRecord, type SiteEntry, selfOf } from '../../../../store/catalog/records/group.ts';
import { isReplicated, sitesOf } from '../../../../store/catalog/replicated.ts';
import { readRecord } from '../../../../store/catalog/stored.ts';
import { isSiteFailure, type PeerMethod, type Peers } from '../../peers.ts';
import type { ForcedOptions } from '../../replication.ts';
import type { GroupDependencies } from '../dependencies.ts';
import { pollPeers } from '../revocations.ts';
import { peersOf, removedError } from '../site-list.ts';
import { askForRecord, askToHandOver, type ExchangeDependencies, learnFrom, serveAttachments } from './exchange.ts';
import { AttachmentRecords } from './records.ts';
import { isNewer, isRemoved, movedTo, withoutFormerSite } from './versions.ts';

export type Attachment = {
  readonly kind: 'target' | 'edge';
  /** The id is the same at all sites. Two sites can have different attachments with the same name. */
  readonly id: string;
  readonly name: string;
  readonly buckets: readonly string[];
  /** The site that copies to the target or serves the edge. */
  readonly site: string;
  /**
   * The site that owned the attachment before its first move. The field is cleared when the attachment returns there.
   */
  readonly formerSite?: string | undefined;
};

type Dependencies = Pick<
  GroupDependencies,
  'kv' | 'clock' | 'random' | 'log' | 'runner' | 'dataKey' | 'account' | 'isCoordinator'
> & {
  readonly peers: Peers;
};

type Found = { readonly group: GroupRecord; readonly record: AttachmentRecord; readonly hostingSite: SiteEntry };

const pauseMs = 1_000;
/** After a start, targets and edges wait this long for the other sites. */
const startWaitMs = 3_000;
/** A hosting site that has not answered within this time counts as down. */
const hostingSiteWaitMs = 5_000;
/** Forced moves skip a hosting site for this long after it was found down, so only the first of them waits. */
const downForMs = 30_000;
/** The destination of a target must answer within this time. */
const placeWaitMs = 20_000;
const maxAttempts = 5;

export class Attachments {
  readonly methods: readonly PeerMethod[];
  readonly #deps: Dependencies & ExchangeDependencies;
  readonly #records: AttachmentRecords;
  readonly #stopping = new AbortController();
  readonly #started = Promise.withResolvers<void>();
  /** The running exchanges, and when each hosting site was last found down. Both are keyed by site name. */
  readonly #exchanges = new Map<string, Promise<void>>();
  readonly #downAtMs = new Map<string, number>();
  /** The errors of the last exchanges, by site name. */
  readonly #failures = new Map<string, CopysetError>();
  #targets: TargetChecks | undefined;
  #job: BackgroundJob | undefined;

  constructor(deps: Dependencies) {
    this.#records = new AttachmentRecords(deps.kv, deps.clock);
    this.#deps = { ...deps, records: this.#records };
    this.methods = serveAttachments(this.#deps);
  }

  start(): void {
    const { clock, runner, isCoordinator } = this.#deps;
    const isOutsideGroup = async (call: CallOptions) => (await this.#records.readGroup(call)) === undefined;
    let isFirst = true;
    const round: Round = async ({ signal }) => {
      if (isFirst) {
        // Every node asks once, because it may serve edges before the coordinator has done so.
        isFirst = false;
        const exchanged = this.#round({ signal }).then((exchanges = []) => Promise.all(exchanges));
        await settlesWithin(exchanged, startWaitMs, { clock, signal }).finally(this.#started.resolve);
      } else if (isCoordinator() && (await this.#round({ signal })) === undefined) return new Rest(isOutsideGroup);
      return undefined;
    };
    this.#job = runner.every(
      'targets and edges of the group',
      { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true },
      round,
    );
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new CopysetError('closed', 'The server is stopping'));
    await this.#job?.stop();
    await Promise.all(this.#exchanges.values());
  }

  useTargets(targets: TargetChecks): void {
    this.#targets = targets;
  }

  /**
   * Resolves once this process has asked the other sites what they have taken over, or has waited a moment for them.
   */
  whenCurrent({ signal }: CallOptions): Promise<void> {
    return raceAbort(this.#started.promise, signal);
  }

  /** Asks these sites for the latest moves. A site that fails is left out. */
  async learnFrom(sites: Iterable<string>, options: CallOptions): Promise<void> {
    using limit = deadline(this.#deps.clock, hostingSiteWaitMs, 'The exchange of targets and edges', options);
    await Promise.all([...sites].map((site) => learnFrom(this.#deps, site, limit).catch(throwIfBug)));
  }

  /** Waits up to ten seconds until all sites know that an edge was removed. Resolves with the names of the rest. */
  async findUnconfirmed(id: string, options: CallOptions): Promise<string[]> {
    const { clock, peers } = this.#deps;
    const group = await this.#records.readGroup(options);
    // No other site can know of an edge that was never shared.
    if (group === undefined || !(await this.#records.readShared(options)).some((each) => each.id === id)) return [];
    const hasConfirmed = async ({ name: site }: SiteEntry, call: CallOptions) => {
      const theirs = await askForRecord({ peers, site }, id, call).catch(throwIfBug);
      return theirs !== undefined && isRemoved(theirs);
    };
    return await pollPeers({ clock, group }, hasConfirmed, options);
  }

  /** Lists the attachments of all sites, including this one. It calls no other site, and is empty outside a group. */
  async list(options: CallOptions = {}): Promise<Attachment[]> {
    const group = await this.#records.readGroup(options);
    if (group === undefined) return [];
    const all = (await this.#records.readCurrent(group, options)).map((record) => describe(group, record));
    return all.sort((left, right) => left.kind.localeCompare(right.kind) || left.name.localeCompare(right.name));
  }

  /**
   * Says in a sentence, without its full stop, why this site cannot take the attachment. It calls no other site, but it
   * does call the destination of a target, for up to 20 seconds.
   */
  async whyNot(item: Attachment, options: CallOptions = {}): Promise<string | undefined> {
    const found = await this.#find(item, options);
    return found === undefined ? 'It was removed' : await this.#whyNotHosted(found, options);
  }

  /**
   * Moves the attachment to this site, unless it is already here or was removed. Rejects with `precondition_failed` if
   * `whyNot` has a reason, or if the hosting site does not answer and `force` is not set. Rejects with `conflict` if a
   * third site has taken the attachment since it was listed.
   */
  async take(item: Attachment, options: ForcedOptions = {}): Promise<void> {
    const targetId = newId<string>(this.#deps.random);
    const learn = (call: CallOptions) => learnFrom(this.#deps, item.site, call).then(() => true);
    const before = await this.#find(item, options);
    if (before === undefined || before.hostingSite.id === before.group.self) return;
    for (let attempts = 0; attempts < maxAttempts; attempts++) {
      const isHostingSiteUp = await this.#callHostingSite(item, learn, options);
      const found = await this.#find(item, options);
      if (found === undefined || found.hostingSite.id === found.group.self) return;
      const { group, record, hostingSite } = found;
      if (hostingSite.name !== item.site)
        throw new CopysetError(
          'conflict',
          `Site ${hostingSite.name} has taken over ${item.kind} ${item.name} meanwhile`,
        );
      const moved = movedTo(record, { from: hostingSite, to: selfOf(group), targetId });
      const reason = (await this.#whyNotHosted(found, options)) ?? (await this.#tryPlace('prepare', moved, options));
      if (reason !== undefined)
        throw new CopysetError('precondition_failed', `This site cannot take ${item.kind} ${item.name}. ${reason}`);
      const to = { peers: this.#deps.peers, site: hostingSite.name };
      const request = { id: record.id, changedAtMs: record.changedAtMs, targetId };
      const handOver = (call: CallOptions) => askToHandOver(to, request, call);
      // If the hosting site has changed the definition, the next attempt checks the new one.
      if (isHostingSiteUp && (await this.#callHostingSite(item, handOver, options)) === false) continue;
      const keepNewer = (current?: AttachmentRecord) => (isNewer(moved, current) ? moved : current);
      if ((await this.#records.change(record.id, keepNewer, options))?.hostingSite === group.self) return;
    }
    throw new CopysetError('conflict', `Site ${item.site} keeps changing ${item.kind} ${item.name}; try again`);
  }

  /** Makes the hosting site forget the former site. Rejects with `precondition_failed` at any other site. */
  async keep({ id, kind, name }: Attachment, options: CallOptions = {}): Promise<void> {
    const found = await this.#find({ id }, options);
    if (found === undefined) return;
    const { group, hostingSite } = found;
    if (hostingSite.id !== group.self)
      throw new CopysetError(
        'precondition_failed',
        `Site ${hostingSite.name} has ${kind} ${name}; run the command there`,
      );
    const change = (record?: AttachmentRecord) =>
      record?.hostingSite === group.self ? withoutFormerSite(record, this.#deps.clock.wallMs()) : record;
    await this.#records.change(id, change, options);
  }

  async #find({ id }: Pick<Attachment, 'id'>, options: CallOptions): Promise<Found | undefined> {
    const group = await this.#records.readGroup(options);
    const record = group && (await this.#records.readCurrent(group, options)).find((each) => each.id === id);
    return record && { group, record, hostingSite: hostingSiteOf(group, record) };
  }

  async #whyNotHosted({ group, record, hostingSite }: Found, options: CallOptions): Promise<string | undefined> {
    if (hostingSite.id === group.self) return undefined;
    if (selfOf(group).isRemoved === true) return removedError(group).message;
    const { kind, name, buckets } = describe(group, record);
    const self = selfOf(group).name;
    for (const each of buckets) {
      // A bucket that only has the same name may belong to another team.
      const bucket = (await readRecord(this.#deps.kv, bucketCodec, bucketKey(each), options))?.record;
      const isShared = bucket !== undefined && isReplicated(bucket) && sitesOf(bucket.sites).includes(hostingSite.name);
      if (!isShared || bucket.id !== (record.target?.bucketId ?? bucket.id))
        return `Site ${self} has no copy of bucket ${each}`;
    }
    const own = (await this.list(options)).filter((each) => each.kind === kind && each.site === self);
    if (own.some((each) => each.name === name)) return `Site ${self} has another ${kind} with this name`;
    if (kind === 'edge' && own.length >= maxEdges) return `Site ${self} has ${maxEdges} edges, which is the limit`;
    return await this.#tryPlace('check', record, options);
  }

  /** Resolves with the reason if the record is a target, and the step fails. */
  async #tryPlace(step: keyof TargetChecks, { target }: AttachmentRecord, options: CallOptions) {
    if (target === undefined) return undefined;
    if (this.#targets === undefined) throw new CopysetError('not_serving', 'The site is starting');
    using limit = deadline(this.#deps.clock, placeWaitMs, 'The check of the target', options);
    try {
      await raceAbort(this.#targets[step](target, limit), limit.signal);
      return undefined;
    } catch (error) {
      throwIfAborted(options.signal);
      throwIfBug(error);
      return toCopysetError(error).message.replace(/\.$/, '');
    }
  }

  /** Calls the hosting site. If it is down, the call rejects, or resolves with undefined if `force` is set. */
  async #callHostingSite<T>(item: Attachment, call: (options: CallOptions) => Promise<T>, options: ForcedOptions) {
    const { clock } = this.#deps;
    const { kind, name, site } = item;
    const downAtMs = this.#downAtMs.get(site) ?? Number.NEGATIVE_INFINITY;
    if (options.force === true && clock.monotonicMs() - downAtMs < downForMs) return undefined;
    using limit = deadline(clock, hostingSiteWaitMs, `the call of site ${site}`, options);
    try {
      return await call(limit);
    } catch (cause) {
      throwIfAborted(options.signal);
      throwIfBug(cause);
      this.#downAtMs.set(site, clock.monotonicMs());
      if (options.force === true) return undefined;
      const problem = `Site ${site} cannot hand over ${kind} ${name}, so the move must be forced`;
      throw new CopysetError('precondition_failed', `${problem}: ${toCopysetError(cause).message}`, { cause });
    }
  }

  /**
   * Resolves with the exchanges that it has begun, because a site that does not answer must not delay the others.
   * Outside a group, it resolves with undefined.
   */
  async #round(options: CallOptions): Promise<Promise<void>[] | undefined> {
    const group = await this.#records.readGroup(options);
    if (group === undefined) return void (await this.#records.forgetAll(options));
    const exchanges = peersOf(group).map(({ name }) => {
      const running = this.#exchanges.get(name) ?? this.#exchange(name).finally(() => this.#exchanges.delete(name));
      this.#exchanges.set(name, running);
      return running;
    });
    await this.#records.share(group, options);
    for (const { name } of peersOf(group)) {
      const cause = this.#failures.get(name);
      if (cause !== undefined)
        throw new CopysetError(cause.code, `Cannot copy the targets and edges of site ${name}: ${cause.message}`, {
          cause,
        });
    }
    return exchanges;
  }

  /** Learns what the site knows. The next round throws its error, unless the group's greetings already report it. */
  async #exchange(site: string): Promise<void> {
    const { signal } = this.#stopping;
    try {
      await learnFrom(this.#deps, site, { signal });
      this.#downAtMs.delete(site);
      this.#failures.delete(site);
    } catch (error) {
      if (isSiteFailure(error)) this.#failures.delete(site);
      else this.#failures.set(site, toCopysetError(error));
    }
  }
}

function hostingSiteOf({ sites }: GroupRecord, { hostingSite }: AttachmentRecord): SiteEntry {
  return present(
    sites.find(({ id }) => id === hostingSite),
    'the hosting site of an attachment in the group',
  );
}

function describe(group: GroupRecord, record: AttachmentRecord): Attachment {
  const { id, kind, target, edge, formerSite } = record;
  const { name } = present(target ?? edge, 'the definition of an attachment');
  const buckets = target === undefined ? (edge?.buckets.map((grant) => grant.name) ?? []) : [target.bucket];
  return { kind, id, name, buckets, site: hostingSiteOf(group, record).name, formerSite };
}
