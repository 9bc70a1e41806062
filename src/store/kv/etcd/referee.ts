/**
 * Compares the members of etcd, and records the verdict for all clients. That happens on request, and in the background
 * if a member is suspected or has restarted. etcd builds its index from its file when it starts, so from then on a
 * record with a damaged key is simply missing. docs/design/catalog-damage.md has the reasons.
 */
import { anySignal, type CallOptions } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { equalBytes, utf8 } from '../../../base/bytes.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { withChecksum } from '../checksum.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { Comparison } from './comparison.ts';
import type { Endpoint } from './endpoint.ts';
import type { Damage, Exclusions } from './exclusions.ts';
import { type Member, transact } from './member.ts';
import { readStartTime } from './metrics.ts';
import { takePermit } from './permit.ts';
import type { Survey, SurveyOptions } from './survey.ts';
import { putOf, readOf } from './transaction.ts';
import { judge, type Verdict } from './verdict.ts';

/** A `review` scans the records only if the hashes leave a doubt. */
type Purpose = 'verification' | 'review';

/** The pause doubles after each comparison that leaves a doubt. */
const firstPauseMs = 1_000;
const maxPauseMs = 3_600_000;

const unequalCompactions =
  "The files of etcd's members could not be compared, because they were never compacted to the same revision.";

export class Referee {
  readonly #options: SurveyOptions;
  readonly #survey: Survey;
  readonly #exclusions: Exclusions;
  readonly #stop = new AbortController();
  readonly #work = new InFlight();
  /** For each endpoint, the last connection that is known to lead to a process that was compared. */
  readonly #compared = new Map<Endpoint, number>();
  /** The members for which the next review was requested. */
  readonly #requested = new Map<string, Member>();
  readonly #nextReview = shareNextCall(() => this.#work.track(this.#review({ signal: this.#stop.signal })));
  #pauseMs = firstPauseMs;
  #nextReviewMs = Number.NEGATIVE_INFINITY;

  constructor(options: SurveyOptions, survey: Survey, exclusions: Exclusions) {
    this.#options = options;
    this.#survey = survey;
    this.#exclusions = exclusions;
  }

  verify(via: Member, options: VerifyOptions): Promise<Verification> {
    return this.#compare(via, 'verification', { ...options, signal: anySignal(options.signal, this.#stop.signal) });
  }

  /** Whether any client has compared the member since its process started. A sole voter needs no comparison. */
  async wasCompared(member: Member): Promise<boolean> {
    if (this.#isKnown(member)) return true;
    if (this.#survey.voters.length > 1) {
      const [key, call] = [this.#options.space.compared(member.id), { signal: this.#stop.signal }];
      const { pages } = await this.#exclusions.transact(member, { success: [readOf({ key })] }, call);
      const stored = pages[0]?.records[0]?.value;
      if (stored === undefined) return false;
      const startTime = await readStartTime(member, this.#options, call);
      if (startTime === undefined || !equalBytes(stored, withChecksum(key, utf8(startTime)))) return false;
    }
    this.#compared.set(member.endpoint, member.connection);
    return true;
  }

  /** Compares the members if one is suspected, or if this one was not compared yet. It rejects only for a bug. */
  review(member: Member): Promise<void> {
    this.#requested.set(member.id, member);
    this.#nextReviewMs = Number.POSITIVE_INFINITY;
    return this.#nextReview({}).catch(throwIfBug);
  }

  /** Call this after each answer. It repeats reviews that have failed, also those of a client that has died. */
  reviewIfDue(member: Member): void {
    if (!this.#exclusions.hasSuspects && this.#isKnown(member)) {
      this.#pauseMs = firstPauseMs;
      this.#nextReviewMs = Number.NEGATIVE_INFINITY;
    } else if (this.#options.clock.monotonicMs() >= this.#nextReviewMs) void this.review(member);
  }

  async stop(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', 'the store was closed'));
    await this.#work.settled();
  }

  #isKnown({ endpoint, connection }: Member): boolean {
    return this.#compared.get(endpoint) === connection;
  }

  async #review(call: CallOptions): Promise<void> {
    const { space, clock } = this.#options;
    const members = [...this.#requested.values()];
    this.#requested.clear();
    const via = members.findLast(({ id }) => this.#exclusions.mayUse(id)) ?? members[0];
    try {
      if (via === undefined || !(await this.#hasDoubts(members))) return;
      await using _ = await takePermit(via, { key: space.permit, clock, ...call });
      // The client that had the permit before may have done the work.
      await this.#exclusions.transact(via, { success: [] }, call);
      if (await this.#hasDoubts(members)) await this.#compare(via, 'review', call);
    } finally {
      this.#nextReviewMs = clock.monotonicMs() + this.#pauseMs;
      this.#pauseMs = Math.min(2 * this.#pauseMs, maxPauseMs);
    }
  }

  async #hasDoubts(members: readonly Member[]): Promise<boolean> {
    if (this.#exclusions.hasSuspects) return true;
    return (await Promise.all(members.map((member) => this.wasCompared(member)))).includes(false);
  }

  async #compare(via: Member, purpose: Purpose, options: VerifyOptions): Promise<Verification> {
    await this.#exclusions.transact(via, { success: [] }, options);
    const marksBefore = this.#exclusions.all;
    await this.#survey.refresh(via);
    const { voters } = this.#survey;
    const reached = await this.#survey.reachVoters();
    const members = [...new Map(reached.map((member) => [member.id, member])).values()];
    const startTimes = await Promise.all(members.map((member) => readStartTime(member, this.#options, options)));
    const { space, clock } = this.#options;
    const comparison = new Comparison(members, { ...options, space, clock, voters: voters.length });

    const isAnyMarked = members.some(({ id }) => marksBefore.has(id));
    const hashing = await comparison.hashFiles();
    const areEqual = new Set(comparison.contents.values().map(({ digest }) => digest)).size === 1;
    const isSettled = (hashing === 'hashed' || members.length === 1) && areEqual;
    const needsScan = purpose !== 'review' || !isSettled || isAnyMarked;
    const records = needsScan ? await comparison.scanRecords() : 0;
    if (hashing !== 'hashed' && voters.length > 1) {
      // A scan does not see the history, so it cannot clear a member that was outvoted.
      for (const [id, { damage }] of comparison.contents)
        if (marksBefore.get(id) === 'outvoted') damage.add('an earlier comparison found damage');
    }
    const verdict = judge(voters, comparison.contents);

    const hasVerdict = ({ id }: Member) => verdict.members.some((each) => each.id === id && each.state !== 'absent');
    const writer = members.find(hasVerdict) ?? via;
    await this.#exclusions.record(writer, this.#marksAfter(verdict, marksBefore), options);
    for (const { endpoint, connection } of reached.filter(hasVerdict)) this.#compared.set(endpoint, connection);
    const success = members.flatMap((member, at) =>
      hasVerdict(member) ? [putOf(space.compared(member.id), utf8(startTimes[at] ?? ''))] : [],
    );
    if (success.length > 1) await transact(writer, { success }, options).catch(throwIfBug);
    const problems = [...verdict.problems, ...(hashing === 'failed' ? [unequalCompactions] : [])];
    return { revision: comparison.revision, records, problems, members: verdict.members };
  }

  /** A mark that was set during the comparison stays, because the damage may be newer than the evidence. */
  #marksAfter({ members, suspects }: Verdict, before: ReadonlyMap<string, Damage>): Map<string, Damage | undefined> {
    // The marks of members that are no longer voters are removed.
    const marks = new Map<string, Damage | undefined>(before.keys().map((id) => [id, undefined]));
    for (const { id, state } of members) {
      const current = this.#exclusions.all.get(id);
      if (state === 'outvoted') marks.set(id, 'outvoted');
      else if (suspects.includes(id)) marks.set(id, current ?? 'suspected');
      else if (state === 'agrees' && before.has(id)) marks.set(id, undefined);
      else if (state !== 'absent' || current !== undefined) marks.set(id, current);
    }
    return marks;
  }
}
