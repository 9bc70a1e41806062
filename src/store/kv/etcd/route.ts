/**
 * Chooses the member of etcd that gets a client's calls. If it does not answer, the next call uses the next endpoint. A
 * connection is used only after it has been shown to lead to the store's own cluster (own-cluster.ts), and to a member
 * that is not excluded (exclusions.ts). If possible, that member was also compared since it started (referee.ts).
 *
 * If a call takes long and another member is clearly faster, later calls go to that member. Calls that were sent are
 * neither cancelled nor repeated, so the move cannot make the outcome of a commit unknown, or apply it twice.
 */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Exclusions } from './exclusions.ts';
import type { Member } from './member.ts';
import type { Referee } from './referee.ts';
import type { Survey, SurveyOptions } from './survey.ts';

/** A call that takes longer starts a race between the members. This must be a small part of a node's lease. */
const slowCallMs = 200;
/** The pause after a race, which keeps its cost low while the whole cluster is slow. */
const racePauseMs = 1_000;
/** A client that has just started has no lease to lose, and waits this long for a comparison. */
const firstComparisonMs = 15_000;

export class Route {
  readonly #options: SurveyOptions;
  readonly #survey: Survey;
  readonly #exclusions: Exclusions;
  readonly #referee: Referee;
  /** The address of the endpoint to try first. The first one applies if this one is not among the endpoints. */
  #wanted = '';
  #checked: Member | undefined;
  #checking: Promise<Member> | undefined;
  #hasStarted = false;
  /** No call is timed before this time. Only one is timed at once, which saves a timer for each of the others. */
  #nextTimingMs = Number.NEGATIVE_INFINITY;

  constructor(options: SurveyOptions, survey: Survey, exclusions: Exclusions, referee: Referee) {
    this.#options = options;
    this.#survey = survey;
    this.#exclusions = exclusions;
    this.#referee = referee;
  }

  /** Returns the member to call. Concurrent calls share one check. */
  async member({ signal }: CallOptions): Promise<Member> {
    if (this.#checked !== undefined && this.#isStillGood(this.#checked)) return this.#checked;
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return raceAbort(this.#checking, signal);
  }

  /** Returns a usable member that works and has none of these ids. It need not be one of the endpoints. */
  otherMember(avoided: ReadonlySet<string> = new Set()): Promise<Member | undefined> {
    return this.#survey.findVoter(async (member) => !avoided.has(member.id) && (await this.#isUsable(member)));
  }

  /** Awaits a call to the member, and leaves the member if it is slow or does not answer. */
  async watch<T>(member: Member, call: Promise<T>): Promise<T> {
    if (this.#options.clock.monotonicMs() >= this.#nextTimingMs) void this.#leaveIfSlow(member, call);
    try {
      return await call;
    } catch (error) {
      this.leave(member, error);
      throw error;
    }
  }

  /** Switches to the next endpoint if the error shows that the current member does not answer. */
  leave(member: Member, error: unknown): void {
    if (member === this.#checked) this.#advance(error);
  }

  #advance(error: unknown): void {
    if (!isCopysetError(error, 'kv.unreachable', 'timeout')) return;
    const { addresses } = this.#survey;
    this.#wanted = addresses[(addresses.indexOf(this.#wanted) + 1) % addresses.length] as string;
    this.#checked = undefined;
  }

  #isStillGood({ id, endpoint, connection }: Member): boolean {
    const isConnected = endpoint.isConnected && endpoint.connections === connection;
    return isConnected && this.#survey.addresses.includes(this.#wanted) && this.#exclusions.mayUse(id);
  }

  async #check(): Promise<Member> {
    const { addresses } = this.#survey;
    if (!addresses.includes(this.#wanted)) this.#wanted = addresses[0] as string;
    this.#checked = undefined;
    try {
      const own = await this.#survey.ownMember(this.#wanted);
      const member = await this.#preferCompared((await this.#isUsable(own)) ? own : await this.#substitute());
      return this.#use(this.#exclusions.mayUse(member.id) ? member : await this.#substitute());
    } catch (error) {
      this.#advance(error);
      throw error;
    }
  }

  /** Reads the current marks, which also shows that the member has a quorum. */
  async #isUsable(member: Member): Promise<boolean> {
    if (this.#exclusions.mayUse(member.id)) await this.#exclusions.transact(member, { success: [] }, {});
    return this.#exclusions.mayUse(member.id);
  }

  async #substitute(): Promise<Member> {
    const better = await this.otherMember();
    if (better !== undefined) return better;
    this.#exclusions.doWithoutUnmarked();
    const marked = await this.#survey.findVoter(
      async (member) => this.#exclusions.all.has(member.id) && (await this.#isUsable(member)),
    );
    if (marked !== undefined) return marked;
    throw new CopysetError('kv.unreachable', 'only members of etcd with damaged records answer. Start the others');
  }

  /**
   * Returns the member once it has been compared. If that takes long, it returns another endpoint that was compared. If
   * there is none, the member is used during its comparison, because the node would otherwise lose its lease.
   */
  async #preferCompared(member: Member, slow?: Member): Promise<Member> {
    const { clock, callTimeoutMs } = this.#options;
    const { promise, resolve } = Promise.withResolvers<Member>();
    const compare = async () => {
      if (!(await this.#referee.wasCompared(member))) await this.#referee.review(member);
      if (await this.#referee.wasCompared(member)) resolve(member);
    };
    const comparing = compare().catch(throwIfBug);
    if (await settlesWithin(promise, callTimeoutMs / 8, { clock })) return member;
    const isCompared = async (other: Member) =>
      other.id !== slow?.id &&
      this.#survey.addresses.includes(other.endpoint.address) &&
      (await this.#referee.wasCompared(other)) &&
      (await this.#isUsable(other));
    const searching = this.#survey.findVoter(isCompared).then((other) => other && resolve(other));
    void Promise.all([comparing, searching]).then(() => resolve(member));
    const patienceMs = this.#hasStarted ? callTimeoutMs / 8 : firstComparisonMs;
    return (await settlesWithin(promise, patienceMs, { clock })) ? promise : member;
  }

  #use(member: Member): Member {
    const { address } = member.endpoint;
    if (this.#survey.addresses.includes(address)) this.#wanted = address;
    this.#hasStarted = true;
    this.#checked = member;
    return member;
  }

  /** Switches to a faster member, if the call is slow and there is one. */
  async #leaveIfSlow(member: Member, call: Promise<unknown>): Promise<void> {
    const { clock } = this.#options;
    if (this.#survey.addresses.length === 1) return;
    this.#nextTimingMs = Number.POSITIVE_INFINITY;
    const isFast = await settlesWithin(call, slowCallMs, { clock });
    const mayUse = (id: string) => this.#exclusions.mayUse(id);
    const faster = isFast ? undefined : await this.#survey.fasterMember(member.endpoint.address, mayUse);
    const next = faster && (await this.#preferCompared(faster, member));
    if (next !== undefined && this.#checked === member) this.#use(next);
    this.#nextTimingMs = clock.monotonicMs() + (isFast ? 0 : racePauseMs);
  }
}
