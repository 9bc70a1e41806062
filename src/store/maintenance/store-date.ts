/**
 * Keeps a wrong system clock from ending lifetimes and retention early. The store records its date in the catalog once
 * a minute. The *counted date* is that record plus the time that this process has run since. A system clock close to
 * the counted date is accepted and recorded. Otherwise the two dates are kept apart until the clock is corrected or an
 * operator confirms it: new things get the later date, and only the earlier one ends anything.
 *
 * See docs/design/clocks.md.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { type Clock, maxNodeSkewMs, withWallClock } from '../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { BackgroundJob, JobRunner, Round } from '../../base/jobs/runner.ts';
import type { Log } from '../../base/observe/log.ts';
import { dayMs } from '../../base/units.ts';
import type { UnconfirmedDate } from '../../contracts/admin/date-service.ts';
import { type DateRecord, dateCodec, dateKey } from '../catalog/records/date.ts';
import { asRead, maxAttempts, readRecord, type Stored } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';

/** What the clocks of a site say about the system clock of this process. */
export type ClockVote = {
  /** Whether the clock is far from that of the site. */
  readonly isWrong: boolean;
  /** The number of clocks that agree with that of the site. */
  readonly agreeing: number;
  /** False if too few clocks agree to speak for the site. */
  readonly isMajority: boolean;
};

const onlyClock: ClockVote = { isWrong: false, agreeing: 1, isMajority: true };

export type StoreDateOptions = {
  readonly kv: Kv;
  /** Its wall clock follows the system time. */
  readonly clock: Clock;
  readonly log: Log;
  /** Undefined for a store on one machine. */
  readonly vote?: (() => ClockVote) | undefined;
};

/** A store may have been stopped for this long without a question to the operator. */
const maxAheadMs = 14 * dayMs;
/** A clock that was set in the wrong time zone is corrected by less than this. */
const maxBehindMs = dayMs;
const recordPeriodMs = 60_000;
/** The other nodes learn of a confirmation within this time. */
const pauseMs = 2_000;
const maxWaitingRounds = 1_000;

export class StoreDate {
  /** Like `passedMs`, but it follows no step ahead that the system clock makes while this process runs. */
  readonly steady: Clock;
  readonly #options: StoreDateOptions;
  readonly #rounds = new Semaphore('updates of the date', 1, maxWaitingRounds);
  #record: DateRecord | undefined;
  /** Both are differences from the monotonic clock. */
  #countedOffsetMs: number;
  #steadyOffsetMs: number;
  #wasUnconfirmed = false;

  /** Reads the record. Rejects if the catalog does not answer, because no date can be judged without it. */
  static async open(options: StoreDateOptions, call: CallOptions = {}): Promise<StoreDate> {
    const date = new StoreDate(options);
    await date.#read(call);
    return date;
  }

  private constructor(options: StoreDateOptions) {
    const { clock } = options;
    this.#options = options;
    this.#countedOffsetMs = this.#steadyOffsetMs = clock.wallMs() - clock.monotonicMs();
    this.steady = withWallClock(clock, () => Math.min(this.passedMs(), this.#steadyOffsetMs + clock.monotonicMs()));
  }

  /** The date for new versions, uploads and other things that age. */
  wallMs(): number {
    const [systemMs, countedMs] = [this.#options.clock.wallMs(), this.countedMs()];
    if (this.#vote().isWrong) return countedMs;
    return this.#accepts(systemMs - countedMs) ? systemMs : Math.max(systemMs, countedMs);
  }

  /** The date that has certainly come. Only this one may end a lifetime or a retention. */
  passedMs(): number {
    const [systemMs, countedMs] = [this.#options.clock.wallMs(), this.countedMs()];
    return this.#accepts(systemMs - countedMs) ? systemMs : Math.min(systemMs, countedMs);
  }

  countedMs(): number {
    return this.#countedOffsetMs + this.#options.clock.monotonicMs();
  }

  /** Undefined if the system clock is accepted, or if it is only this node's clock that is wrong. */
  get unconfirmed(): UnconfirmedDate | undefined {
    const [systemMs, countedMs] = [Math.floor(this.#options.clock.wallMs()), Math.floor(this.countedMs())];
    const { isWrong, isMajority } = this.#vote();
    return isWrong || this.#accepts(systemMs - countedMs) ? undefined : { systemMs, countedMs, isMajority };
  }

  /** Starts the job that calls `round`. */
  start(runner: JobRunner): BackgroundJob {
    // The counted date runs on while the catalog is away or read-only, and `status` reports both.
    const unlessAway = (error: unknown) => {
      if (toCopysetError(error).kind !== 'wait') throw error;
    };
    const round: Round = ({ signal }) => this.round({ signal }).catch(unlessAway);
    return runner.every('date', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round);
  }

  /** Reads the record, and renews it if it is a minute old. */
  round(call: CallOptions = {}): Promise<void> {
    const renew = async () => {
      const stored = await this.#read(call);
      this.#logChange();
      const next = this.#nextRecord(stored?.record);
      if (next !== undefined) await this.#write(stored, next, call);
    };
    return this.#rounds.use(1, renew, call);
  }

  /**
   * Accepts the system clock for the whole site. `day` is the operator's date as `YYYY-MM-DD`, in any time zone.
   * Rejects with `precondition_failed` if the clock has another date, or if no majority of the nodes agrees with it.
   */
  confirm(day: string, call: CallOptions = {}): Promise<void> {
    const confirm = async () => {
      for (let tries = 0; tries < maxAttempts; tries++) {
        const stored = await this.#read(call);
        const [atMs, { isWrong, isMajority, agreeing }] = [Math.floor(this.#options.clock.wallMs()), this.#vote()];
        if (isWrong) throw refusal("This node's clock differs from those of the other nodes. Correct it");
        if (!isMajority) throw refusal('Too few nodes vouch for this clock. Start the others, and check their clocks');
        requireDay(day, atMs);
        const confirmations = (stored?.record.confirmations ?? 0) + 1;
        if (await this.#write(stored, { ...stored?.record, atMs, witnesses: agreeing, confirmations }, call)) return;
      }
      throw new CopysetError('conflict', 'Other nodes kept changing the record of the date. Try again.');
    };
    return this.#rounds.use(1, confirm, call);
  }

  #vote(): ClockVote {
    return this.#options.vote?.() ?? onlyClock;
  }

  /** Whether a system clock that is this far ahead of the counted date is believed. */
  #accepts(aheadMs: number): boolean {
    if (Math.abs(aheadMs) <= maxNodeSkewMs) return true;
    const { isWrong, isMajority, agreeing } = this.#vote();
    if (isWrong || !isMajority) return false;
    // The first node of a site may have had a date in the future. More clocks than have made the record overrule it.
    if (aheadMs < 0) return aheadMs >= -maxBehindMs || agreeing > (this.#record?.witnesses ?? 0);
    return aheadMs <= maxAheadMs;
  }

  /** Returns undefined if the record need not change, or if this node must not change it. */
  #nextRecord(last: DateRecord | undefined): DateRecord | undefined {
    const [systemMs, countedMs, { isWrong, agreeing }] = [this.#options.clock.wallMs(), this.countedMs(), this.#vote()];
    if (isWrong) return undefined;
    const isAccepted = this.#accepts(systemMs - countedMs);
    const atMs = Math.floor(isAccepted ? systemMs : countedMs);
    const witnesses = Math.max(last?.witnesses ?? 1, isAccepted ? agreeing : 0);
    // A node whose clock is a little behind leaves the record to the others.
    const isDue = (ageMs: number) => ageMs >= recordPeriodMs || ageMs < -maxNodeSkewMs;
    if (last !== undefined && witnesses === last.witnesses && !isDue(atMs - last.atMs)) return undefined;
    return { confirmations: 0, ...last, atMs, witnesses };
  }

  async #read(call: CallOptions): Promise<Stored<DateRecord> | undefined> {
    const stored = await readRecord(this.#options.kv, dateCodec, dateKey, call);
    if (stored !== undefined) this.#follow(stored.record);
    return stored;
  }

  async #write(stored: Stored<DateRecord> | undefined, record: DateRecord, call: CallOptions): Promise<boolean> {
    const put = [{ key: dateKey, value: dateCodec.encode(record) }];
    const commit = { expect: [asRead(dateKey, stored)], put, isEssential: true };
    const { committed } = await this.#options.kv.commit(commit, call);
    if (committed) this.#follow(record);
    return committed;
  }

  #follow(record: DateRecord): void {
    const { clock } = this.#options;
    const last = this.#record;
    this.#record = record;
    const isConfirmed = record.confirmations !== last?.confirmations;
    if (!isConfirmed && record.atMs === last.atMs) return;
    const lagMs = this.countedMs() - record.atMs;
    // The record of another node is a moment old when it is read. Those moments must not add up.
    if (isConfirmed || lagMs < 0 || lagMs > recordPeriodMs) this.#countedOffsetMs = record.atMs - clock.monotonicMs();
    if (isConfirmed) this.#steadyOffsetMs = Math.max(clock.wallMs(), record.atMs) - clock.monotonicMs();
  }

  #logChange(): void {
    const { log } = this.#options;
    const { unconfirmed } = this;
    // A node that is the first to start is usually joined by the others in a moment.
    const isUnconfirmed = unconfirmed?.isMajority === true;
    if (isUnconfirmed && !this.#wasUnconfirmed) {
      const counted = new Date(unconfirmed.countedMs).toISOString();
      log.warn('The clock is far from the last date that the store has recorded. See `copyset status`.', { counted });
    }
    this.#wasUnconfirmed = isUnconfirmed;
  }
}

/** Time zones reach from 12 hours behind UTC to 14 hours ahead of it. */
function requireDay(day: string, nowMs: number): void {
  const dayAt = (hours: number) => new Date(nowMs + hours * 3_600_000).toISOString().slice(0, 10);
  if ([-12, 0, 14].some((hours) => dayAt(hours) === day)) return;
  throw refusal(`The server's clock says ${dayAt(0)}, but you gave another date. If the clock is wrong, correct it`);
}

function refusal(problem: string): CopysetError {
  return new CopysetError('precondition_failed', `${problem}. The date was not confirmed.`);
}
