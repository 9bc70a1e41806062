/**
 * Every site greets every other site about once a second. The caller tells its addresses, and gets the time and the
 * position of the other site. From the answer, the caller learns whether the other site is reachable, whether it
 * must copy the site list and the access keys, and whether it was removed. Both sites learn if the home has moved.
 * Greetings also carry the format levels (catalog/format-level.ts), and revocations (revocations.ts).
 */
import { anySignal, type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { equalBytes } from '../../../base/bytes.ts';
import { deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { supportedFormatLevel } from '../../../contracts/storage/format-level.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { raiseFormatLevel, readFormatLevel, readSiteSupport } from '../../../store/catalog/format-level.ts';
import { type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import { ask, type Peer, type Peers } from '../peers.ts';
import type { ForcedOptions } from '../replication.ts';
import { answerCopy, copyFromHome, takeFromSite } from './copy-group.ts';
import { noteGreeter } from './duplicates.ts';
import type { GroupRecords } from './group-records.ts';
import { includesChange, isOfTerm } from './history.ts';
import { type Greeting, type GreetingAnswer, greeting, type Page, type PageRequest } from './messages.ts';
import { idOfCaller } from './pair-keys.ts';
import type { GroupPosition } from './records.ts';
import { followRevocations } from './revocations.ts';
import { isHome, limitFor, mergeSites, peersOf, withoutSite, withSite } from './site-list.ts';
import { adoptTerm, isLater, termOf } from './term.ts';

/** The outcome of this node's latest greetings to one site. */
export type Contact = {
  readonly lastContactMs?: number | undefined;
  /** How many greetings the site has answered. */
  readonly answers?: number;
  /** The position in its latest answer. */
  readonly position?: GroupPosition;
  readonly clockSkewMs?: number | undefined;
  /** If the site is the group's home: the site from which a failover has moved it. */
  readonly formerHome?: string | undefined;
  /** Set if the site says that two stores greet as this one. */
  readonly duplicates?: readonly string[] | undefined;
  /** The bandwidth limit that the site has set for this one. */
  readonly limitBytesPerSecond?: number | undefined;
  /** Why the last greeting failed. */
  readonly failure?: CopysetError | undefined;
  /** Why the site list and the access keys could not be copied from the site, although it answers. */
  readonly copyFailure?: CopysetError | undefined;
  /** Since when greetings or copies have failed without a success in between. */
  readonly failingSinceMs?: number | undefined;
  /** Whether the failures have lasted long enough to be reported. */
  readonly isFailing?: boolean;
  /** How many greetings in a row the site has not answered. */
  readonly misses?: number;
  /** When the running greeting was sent, while it has no answer. */
  readonly waitingSinceMs?: number | undefined;
};

export type GreetingDependencies = {
  readonly records: GroupRecords;
  readonly peers: Peers;
  /** Reads the addresses of all nodes of this site. */
  readonly readAddresses: (options: CallOptions) => Promise<readonly string[]>;
  /** Makes this node greet all sites now. */
  readonly wake: () => void;
  /** Called when this site has stored its own removal. */
  readonly onRemoved: (options: CallOptions) => Promise<void>;
};

const answerWithinMs = 10_000;
const mergeWaitMs = 2_000;
/** Greetings fail for a moment while a site joins or restarts. */
const graceMs = 5_000;
/** A single greeting can fail although the site is up, for example because one of its nodes has just stopped. */
const missesUntilDown = 2;

export class Greetings {
  readonly #deps: GreetingDependencies;
  readonly #stopping = new AbortController();
  /** The maps are keyed by the id of the site. */
  readonly #contacts = new Map<string, Contact>();
  readonly #recovering = new Semaphore('recoveries of the group', 1, 255);
  readonly #running = new Map<string, Promise<void>>();
  #coordinatorId: string | undefined;

  constructor(deps: GreetingDependencies) {
    this.#deps = deps;
  }

  /** Call this in every round, so that a node which becomes the coordinator again greets with a new id. */
  followRole(): void {
    const { isCoordinator, random } = this.#deps.records.deps;
    this.#coordinatorId = isCoordinator() ? (this.#coordinatorId ?? newId<string>(random)) : undefined;
  }

  contactWith(site: SiteEntry): Contact {
    return this.#contacts.get(site.id) ?? {};
  }

  /**
   * Works like `contactWith`, but reports a site as failing sooner: when the running greeting is overdue, or when a
   * site that used to answer has missed two greetings.
   */
  judge(site: SiteEntry): Contact {
    const contact = this.contactWith(site);
    const { lastContactMs, misses = 0, waitingSinceMs } = contact;
    const nowMs = this.#deps.records.deps.clock.monotonicMs();
    if (nowMs - (waitingSinceMs ?? nowMs) >= graceMs) {
      const silence = new CopysetError('site.unreachable', `There is no answer from site ${site.name}`, {
        details: { site: site.name },
      });
      return { ...contact, failure: contact.failure ?? silence, isFailing: true };
    }
    return lastContactMs !== undefined && misses >= missesUntilDown ? { ...contact, isFailing: true } : contact;
  }

  /** Resolves when `judge` knows whether the site answers now. */
  async probe(site: SiteEntry): Promise<void> {
    for (let tries = 0; tries < missesUntilDown; tries++) {
      await this.greet(site);
      if (this.contactWith(site).failure === undefined) return;
    }
  }

  /**
   * Greets the site unless a greeting is running already, and resolves when the greeting has ended. It never rejects;
   * the outcome is in `contactWith`. Only the coordinator copies, unless `mustCopy` is set.
   */
  greet(site: SiteEntry, { mustCopy = false } = {}): Promise<void> {
    const running =
      this.#running.get(site.id) ?? this.#run(site, mustCopy).finally(() => this.#running.delete(site.id));
    this.#running.set(site.id, running);
    return running;
  }

  /**
   * Waits for the running greeting and then greets again, so that both sites see everything that is committed so far.
   */
  async greetAgain(site: SiteEntry, options: CallOptions): Promise<void> {
    await raceAbort(this.#running.get(site.id) ?? Promise.resolve(), options.signal);
    await raceAbort(this.greet(site, { mustCopy: true }), options.signal);
  }

  /** Like `greetAgain`. Resolves with the site's position, or with undefined if it has not answered. */
  async askPosition(site: SiteEntry, options: CallOptions): Promise<GroupPosition | undefined> {
    const before = this.contactWith(site).answers;
    await this.greetAgain(site, options);
    const { answers, position, failure } = this.contactWith(site);
    return answers === before || failure !== undefined ? undefined : position;
  }

  /** Tells the home that this site leaves the group. */
  async sayGoodbye(home: SiteEntry, { force, ...options }: ForcedOptions): Promise<void> {
    const { term } = (await this.#ask(home, { isLeaving: true, isForced: force }, options)).answer;
    if (term.home.id !== home.id) throw new CopysetError('site.not_home', `Site ${home.name} is no longer the home`);
  }

  async answer(request: Greeting, peer: Peer, options: CallOptions): Promise<GreetingAnswer> {
    const { records, wake } = this.#deps;
    const before = await records.require(options);
    const id = idOfCaller(before.group, peer);
    if (id !== request.site.id) throw new CopysetError('site.refused', 'The greeting names another site than its key');
    const isMember = peer.number !== 0;
    if (isMember && isLater(request.term, termOf(before.group)) && (await adoptTerm(records, request.term, options)))
      wake();
    const reported = { addresses: request.addresses, formatLevel: request.site.formatLevel };
    const own = { formatLevel: await readSiteSupport(records.deps.kv, options) };
    await records.change(({ group }) => {
      if (!isHome(group)) return isMember ? withSite(group, id, reported) : group;
      // A site that the home does not know has joined before the home was restored.
      const isKnown = group.sites.some((site) => site.id === id);
      const sites = isKnown ? group.sites : mergeSites(group.sites, [request.site], 'by-time');
      const known = { ...group, sites, invitations: group.invitations.filter(({ usedBy }) => usedBy !== id) };
      const isGone = request.isLeaving === true || sites.some((site) => site.id === id && site.isRemoved === true);
      return isGone
        ? withoutSite(known, id, { force: request.isForced })
        : withSite(withSite(known, id, reported), group.self, own);
    }, options);
    const { group, position, stored } = await records.require(options);
    // Greet at once if this site is behind the home, in order to copy. The home does so to spread a new site or
    // address.
    const isBehind = id === group.home && request.nonce !== position.record.latest.nonce;
    if (isBehind || (isHome(group) && !equalBytes(stored.value, before.stored.value))) wake();
    const isRemoved = group.sites.some((site) => site.id === id && site.isRemoved === true);
    const wallMs = Math.round(records.deps.clock.wallMs());
    const formatLevel = await readFormatLevel(records.deps.kv, options);
    return {
      wallMs,
      position: position.record,
      isRemoved,
      term: termOf(group),
      formatLevel,
      formerHome: group.formerHome,
      limitBytesPerSecond: limitFor(group, peer.name),
      duplicates: isMember ? await this.#noteGreeter(request, peer, options) : undefined,
    };
  }

  /** A site whose catalog is full must still answer greetings. */
  async #noteGreeter({ coordinator: id, addresses: [address] }: Greeting, { number }: Peer, options: CallOptions) {
    const greeter = id === undefined ? undefined : { id, address };
    return (await noteGreeter(this.#deps.records.deps, number, greeter, options).catch(throwIfBug)) ?? undefined;
  }

  /**
   * Answers a request for a page. A new home first merges the caller's changes, so that a starting site gets its copy
   * at the first attempt.
   */
  async answerCopy(request: PageRequest, peer: Peer, options: CallOptions): Promise<Page> {
    const { records } = this.#deps;
    const { kv, clock } = records.deps;
    const { group } = await records.require(options);
    const caller = peersOf(group).find(({ id }) => id === idOfCaller(group, peer));
    if (caller !== undefined && isHome(group) && !isOfTerm(group, request.latest)) {
      const isIncluded = await includesChange({ kv, group, site: caller.id }, request.latest, options);
      // The wait is limited, because a caller that was a home too may be waiting for this site in the same way.
      if (!isIncluded) await settlesWithin(this.greetAgain(caller, {}), mergeWaitMs, { ...options, clock });
    }
    return answerCopy(records, request, peer, options);
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new CopysetError('closed', 'the server is stopping'));
    await Promise.all(this.#running.values());
  }

  async #run(site: SiteEntry, mustCopy: boolean): Promise<void> {
    const { clock, log, isCoordinator } = this.#deps.records.deps;
    const { signal } = this.#stopping;
    const startedAtMs = clock.wallMs();
    const note = (change: Contact) => this.#contacts.set(site.id, { ...this.contactWith(site), ...change });
    let hasAnswered = false;
    try {
      note({ waitingSinceMs: clock.monotonicMs() });
      const { answer, clockSkewMs } = await this.#ask(site, {}, { signal });
      hasAnswered = true;
      const answers = (this.contactWith(site).answers ?? 0) + 1;
      note({
        lastContactMs: clock.wallMs(),
        answers,
        position: answer.position,
        clockSkewMs,
        formerHome: answer.formerHome,
        duplicates: answer.duplicates,
        limitBytesPerSecond: answer.limitBytesPerSecond,
        failure: undefined,
        misses: 0,
        waitingSinceMs: undefined,
      });
      if (mustCopy || isCoordinator()) await this.#follow(site, answer, { signal });
      if (this.contactWith(site).isFailing === true) log.info('Contact with site is restored.', { site: site.name });
      note({ copyFailure: undefined, failingSinceMs: undefined, isFailing: false });
    } catch (thrown) {
      note({ waitingSinceMs: undefined });
      if (signal.aborted || isCopysetError(thrown, 'conflict')) return;
      const error = toCopysetError(thrown);
      const { failingSinceMs = startedAtMs, isFailing: wasFailing, misses = 0 } = this.contactWith(site);
      const isFailing = clock.wallMs() - failingSinceMs >= graceMs;
      note({
        [hasAnswered ? 'copyFailure' : 'failure']: error,
        failingSinceMs,
        isFailing,
        misses: hasAnswered ? 0 : misses + 1,
      });
      const message = hasAnswered ? 'Access keys cannot be copied from site.' : 'Site does not answer.';
      if (isFailing && wasFailing !== true) log.warn(message, { site: site.name, error });
    }
  }

  async #ask(site: SiteEntry, leaving: Pick<Greeting, 'isLeaving' | 'isForced'>, options: CallOptions) {
    const { records, peers, readAddresses } = this.#deps;
    const { clock } = records.deps;
    const { group, position } = await records.require(options);
    const addresses = await readAddresses(options);
    const request = {
      site: { ...selfOf(group), addresses, formatLevel: await readSiteSupport(records.deps.kv, options) },
      addresses,
      nonce: position.record.latest.nonce,
      ...leaving,
      coordinator: records.deps.isCoordinator() ? this.#coordinatorId : undefined,
      term: termOf(group),
    };
    const signal = anySignal(options.signal, this.#stopping.signal);
    using limit = deadline(clock, answerWithinMs, `the greeting of site ${site.name}`, { signal });
    const sentAtMs = clock.wallMs();
    const answer = await ask({ peers, site: site.name }, greeting, request, limit);
    // The other site read its clock at some time during the call. Only what lies outside that time is skew.
    const clockSkewMs = Math.round(Math.min(0, answer.wallMs - sentAtMs) + Math.max(0, answer.wallMs - clock.wallMs()));
    return { answer, clockSkewMs };
  }

  /** Acts on the answer to a greeting. */
  async #follow(site: SiteEntry, answer: GreetingAnswer, options: CallOptions): Promise<void> {
    const { records, peers, wake } = this.#deps;
    const { kv, log } = records.deps;
    const isNews = isLater(answer.term, termOf((await records.require(options)).group));
    if (isNews && (await adoptTerm(records, answer.term, options))) wake();
    const { group, position } = await records.require(options);
    const { latest } = answer.position;
    const source = { peers, site: site.name, id: site.id };
    if (answer.isRemoved === true) {
      if (isLater(termOf(group), answer.term)) throw splitError(site);
      await records.change((state) => withoutSite(state.group, group.self), options);
      await this.#deps.onRemoved(options);
      log.warn('This site was removed from its group. Run `copyset site leave` to make it independent.');
    } else if (site.id === group.home && latest.nonce !== position.record.copied?.nonce) {
      await copyFromHome(records, source, options);
    } else if (isHome(group) && !(await includesChange({ kv, group, site: site.id }, latest, options))) {
      using _ = await this.#recovering.acquire(1, options);
      if (await includesChange({ kv, group, site: site.id }, latest, options)) return;
      await takeFromSite(records, source, options);
      wake();
    }
    if (answer.isRemoved === true) return;
    const { revocations: heard = [] } = answer.position;
    if (heard.length > 0 || position.record.revocations !== undefined) await followRevocations(records, heard, options);
    await this.#followLevel(answer, options);
  }

  /**
   * Raises this site's format level to the other site's. If a node is too old or is joining, the next greeting retries.
   */
  async #followLevel({ formatLevel = 0 }: GreetingAnswer, options: CallOptions): Promise<void> {
    if (formatLevel > supportedFormatLevel) return;
    await raiseFormatLevel(this.#deps.records.deps.kv, formatLevel, { ...options, ignoresSites: true }).catch(
      (error: unknown) => {
        if (!isCopysetError(error, 'precondition_failed', 'conflict')) throw error;
      },
    );
  }
}

/**
 * Returns the error for a removal in an earlier term. This site ignores such a removal, but the sites that have stored
 * it no longer accept this site.
 */
function splitError({ name }: SiteEntry): CopysetError {
  return new CopysetError(
    'site.refused',
    `An earlier home has removed this site, so site ${name} refuses to work with it. Run \`copyset site rm ` +
      `${name}\` at the group's home and \`copyset site leave\` at site ${name}, and invite it again`,
    { details: { site: name } },
  );
}
