/**
 * Divides the time of a thread between teams. Long work uses it through `Steps`. See docs/design/overload.md.
 *
 * Time is measured from a call of `isPauseDue` until the next one, or until no promise is left to continue, and is
 * charged to the team that made the call. So it includes whatever the caller goes on to do without waiting for I/O.
 *
 * In each iteration of the event loop, all callers share one allowance of time. Work that finds it used up waits for a
 * step. Steps run one after the other at the end of an iteration, and the team that has recently used least goes next.
 */
import { afterIteration, type Clock, isRealTime, systemClock } from '../clock.ts';
import { memoize } from '../collections/memoize.ts';
import { perThread } from '../collections/per-thread.ts';
import { currentParty, isUrgentWork, serverTeam, unidentified, unverified } from './current-team.ts';

const stepMs = 1;
/** The steps of an iteration get as much time as the rest of it took, up to this. So requests cannot starve them. */
const maxStepsMs = 5;
/** The ordinary allowance is enough for a batch of small requests, which are cheaper if they run together. */
const allowanceMs = { ordinary: 8, heavy: 0.5 };
/** An iteration that takes less time than this had nothing to do. */
const idleIterationMs = 0.05;
/** A team that has waited this long for a step gets the small allowance, or its new work could starve the old. */
const overdueMs = 50;
/** After a small request or another tenant's work, iterations stay short for this long, because more may follow. */
const disturbedMs = 100;
const halfLifeMs = 100;
/** A team is never heavy with less recent time than this, which is about a tenth of the thread. */
const minHeavyMs = 10;
const forgetAfterMs = 5000;
const reportEveryMs = 1000;

type Stopwatch = Pick<Clock, 'monotonicMs'>;

class Account {
  readonly team: string;
  recentMs = 0;
  unreportedMs = 0;
  seenAtMs = 0;
  /** Since when the team has been waiting for its next step. */
  queuedAtMs = Number.POSITIVE_INFINITY;
  /** Work that has just had a step waits apart from the rest, so that a team's short work gets past its long work. */
  readonly waiting = { short: [] as (() => void)[], long: [] as (() => void)[], urgent: [] as (() => void)[] };
  /** How much more time the short work has had than the long work, while both were waiting. */
  shortLeadMs = 0;
  #wasUrgent = false;

  constructor(team: string) {
    this.team = team;
  }

  /** Urgent work may not be authorized yet, so it gets only every other step. */
  chooseKind(): Step['kind'] {
    const { short, long, urgent } = this.waiting;
    this.#wasUrgent = urgent.length > 0 && (!this.#wasUrgent || short.length + long.length === 0);
    if (this.#wasUrgent) return 'urgent';
    if (short.length === 0 || long.length === 0) this.shortLeadMs = 0;
    return short.length > 0 && this.shortLeadMs <= 0 ? 'short' : 'long';
  }
}

type Step = { readonly account: Account; readonly kind: keyof Account['waiting']; readonly beganAtMs: number };

class ThreadTime {
  readonly #clock: Stopwatch;
  readonly #accounts = new Map<string, Account>();
  /** The accounts that have waiting work, in the order of their rotation. */
  readonly #queue = new Set<Account>();
  /** The account that pays for the time since `#nowMs`. It is undefined while nothing is measured. */
  #payer: Account | undefined;
  #nowMs = 0;
  #step: Step | undefined;
  #usedAllowanceMs = 0;
  #stepsEndAtMs = 0;
  /** The time of the work that the last steps have allowed. It does not earn the next steps any time. */
  #allowedMs = 0;
  /**
   * After a step of a heavy team, busy iterations run without such steps for as long again. Node accepts only one
   * connection in an iteration, so long steps in every iteration would add up for a new client.
   */
  #restEndsAtMs = 0;
  #isResting = false;
  #iterationsSinceConnection = Number.POSITIVE_INFINITY;
  #isIterationPlanned = false;
  #iteration = 0;
  #agedAtMs = 0;
  #hasNewTeam = false;
  #heavyFromMs = Number.POSITIVE_INFINITY;
  #latestTenant: Account | undefined;
  #disturbedAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Stopwatch) {
    this.#clock = clock;
  }

  get hasWaiters(): boolean {
    return this.#queue.size > 0;
  }

  /** Counts the iterations of the event loop in which time was measured. An iteration begins with its steps. */
  iteration(): number {
    return this.#iteration;
  }

  /** Charges the time from now on to the current team. */
  measure(): void {
    this.#chargeTo(this.#accountOf(currentParty()));
  }

  /** `isLong` is explained at `hasAllowance`. */
  isPauseDue(isLong = false): boolean {
    this.measure();
    if (this.#step !== undefined) return this.#nowMs - this.#step.beganAtMs >= stepMs;
    const payer = this.#payer as Account;
    return !(isLong ? this.hasAllowance(payer.team, { isLong }) : this.#hasAllowance(payer));
  }

  /**
   * This method and `chargeSince` serve the callbacks of sockets. Those have no current team, and are too frequent for
   * `isPauseDue`, which would create a promise for each. Work that `isLong` gets only the small allowance,
   * unless its team is undisturbed.
   */
  hasAllowance(team: string, { isLong = false } = {}): boolean {
    if (isLong && !this.isUndisturbed(team)) return this.#usedAllowanceMs < allowanceMs.heavy;
    return this.#hasAllowance(this.#accountOf(team));
  }

  /** Whether the thread has lately served only this tenant's large uploads, so a long turn delays no other request. */
  isUndisturbed(team: string): boolean {
    const isCalm = this.#nowMs - this.#disturbedAtMs >= disturbedMs && this.#iterationsSinceConnection >= 2;
    return isCalm && this.#latestTenant?.team === team;
  }

  /** Call this when a request begins that is not a large upload. */
  noteSmallRequest(): void {
    this.#disturbedAtMs = this.#clock.monotonicMs();
  }

  /** Charges work that has just ended, except for what was measured anyway. Returns the time for the next call. */
  chargeSince(team: string, beganAtMs = this.#clock.monotonicMs()): number {
    if (this.#payer !== undefined) return this.#clock.monotonicMs();
    this.#payer = this.#accountOf(team);
    this.#payer.seenAtMs = beganAtMs;
    this.#nowMs = Math.max(this.#nowMs, beganAtMs);
    this.#stopMeasuring();
    return this.#nowMs;
  }

  /** Call this in a step that only allows work, which then runs after the steps of this iteration. */
  shortenSteps(ms: number): void {
    this.#stepsEndAtMs -= ms;
    this.#allowedMs += ms;
    if (this.#step?.kind === 'long') this.#step.account.shortLeadMs -= ms;
  }

  /**
   * Resolves when the caller's next step begins. Whatever started the work must bound the number of callers. `isLong`
   * marks work that has just had its time outside a step.
   */
  nextStep({ isLong = false } = {}): Promise<void> {
    // A caller that pauses early wants to yield to the event loop.
    if (!this.isPauseDue()) this.#endStepsEarly();
    return this.#wait(isLong || this.#step?.account === this.#payer ? 'long' : 'short');
  }

  /**
   * Await this before a request starts; it returns undefined if there is no need to wait. The requests of a heavy team
   * start one in each step, so that even their code that never pauses cannot add up to a long iteration.
   */
  waitToStart(): Promise<void> | undefined {
    if (this.isPauseDue() || this.#isHeavy()) return this.#wait('short');
    // A request must not run on in the step that has verified it, because those of other teams wait for such steps.
    return this.#step === undefined || this.#step.account === this.#payer ? undefined : this.#wait('short');
  }

  /**
   * Call this for each accepted connection. A team that we have not seen yet may be waiting behind it, so every busy
   * tenant counts as heavy until an iteration accepts none.
   */
  noteConnection(): void {
    this.#iterationsSinceConnection = 0;
  }

  /** Adds the time that a team has used in another thread to the next report. */
  addToReport(team: string, ms: number): void {
    const account = this.#accountOf(team);
    account.unreportedMs += ms;
    account.seenAtMs = this.#clock.monotonicMs();
  }

  /** Tells the listener how much time each team has used since the last report. */
  report(listener: (team: string, ms: number) => void): void {
    for (const [team, account] of this.#accounts) {
      if (account.unreportedMs > 0) listener(team, account.unreportedMs);
      account.unreportedMs = 0;
    }
  }

  /** This costs a whole step if work waits. Otherwise, a team with tiny steps could take every iteration. */
  #endStepsEarly(): void {
    if (this.#step !== undefined && this.hasWaiters && this.#stepsEndAtMs > 0)
      this.#step.account.recentMs += this.#step.beganAtMs + stepMs - this.#nowMs;
    this.#stepsEndAtMs = 0;
  }

  #accountOf(team: string): Account {
    return this.#accounts.getOrInsertComputed(team, () => {
      this.#hasNewTeam = true;
      return new Account(team);
    });
  }

  #hasAllowance(account: Account): boolean {
    const { team, queuedAtMs } = account;
    const isHeavy = this.#isHeavy(account) || team === serverTeam || this.#nowMs - queuedAtMs >= overdueMs;
    return this.#usedAllowanceMs < (isHeavy ? allowanceMs.heavy : allowanceMs.ordinary);
  }

  #isHeavy({ team, recentMs } = this.#payer as Account): boolean {
    return recentMs > (this.#iterationsSinceConnection < 2 ? minHeavyMs : this.#heavyFromMs) && isTenant(team);
  }

  #wait(kind: Step['kind']): Promise<void> {
    const account = this.#payer as Account;
    this.#queue.add(account);
    account.queuedAtMs = Math.min(account.queuedAtMs, this.#nowMs);
    return new Promise((resolve) => account.waiting[isUrgentWork() ? 'urgent' : kind].push(resolve));
  }

  #chargeTo(account: Account): void {
    // A tick that a microtask has requested runs when all other microtasks have run.
    if (this.#payer === undefined) void Promise.resolve().then(() => process.nextTick(() => this.#stopMeasuring()));
    this.#settle();
    this.#payer = account;
    account.seenAtMs = this.#nowMs;
  }

  #settle(): void {
    const sinceMs = this.#nowMs;
    this.#nowMs = this.#clock.monotonicMs();
    if (this.#payer === undefined) return;
    const ms = this.#nowMs - sinceMs;
    this.#payer.recentMs += ms;
    this.#payer.unreportedMs += ms;
    if (this.#step === undefined) this.#usedAllowanceMs += ms;
    if (this.#payer === this.#latestTenant || !isTenant(this.#payer.team)) return;
    this.#latestTenant = this.#payer;
    this.#disturbedAtMs = this.#nowMs;
  }

  #stopMeasuring(): void {
    this.#settle();
    const step = this.#step;
    this.#payer = undefined;
    this.#step = undefined;
    if (step !== undefined) {
      const tookMs = this.#nowMs - step.beganAtMs;
      if (step.kind !== 'urgent') step.account.shortLeadMs += step.kind === 'short' ? tookMs : -tookMs;
      if (this.#isHeavy(step.account)) this.#restEndsAtMs = this.#nowMs + tookMs;
    }
    if (step !== undefined && this.hasWaiters && this.#nowMs < this.#stepsEndAtMs) this.#beginStep();
    else this.#planIteration();
  }

  #planIteration(): void {
    if (this.#isIterationPlanned) return;
    this.#isIterationPlanned = true;
    const plannedAtMs = this.#nowMs;
    afterIteration(() => {
      this.#settle();
      this.#isIterationPlanned = false;
      this.#iteration += 1;
      this.#iterationsSinceConnection += 1;
      this.#usedAllowanceMs = 0;
      const restMs = this.#nowMs - plannedAtMs - this.#allowedMs;
      this.#allowedMs = 0;
      this.#stepsEndAtMs = this.#nowMs + Math.min(Math.max(stepMs, restMs), maxStepsMs);
      if (this.#hasNewTeam || this.#nowMs - this.#agedAtMs >= halfLifeMs) this.#age();
      this.#isResting = this.#nowMs < this.#restEndsAtMs && this.#nowMs - plannedAtMs >= idleIterationMs;
      if (this.hasWaiters) this.#beginStep();
    });
  }

  #beginStep(): void {
    const account = this.#queue.values().reduce((least, each) => (each.recentMs < least.recentMs ? each : least));
    if (this.#isResting && this.#isHeavy(account)) {
      this.#planIteration();
      return;
    }
    const { short, long, urgent } = account.waiting;
    const kind = account.chooseKind();
    account.waiting[kind].shift()?.();
    this.#queue.delete(account);
    if (short.length + long.length + urgent.length > 0) this.#queue.add(account);
    account.queuedAtMs = this.#queue.has(account) ? this.#nowMs : Number.POSITIVE_INFINITY;
    this.#chargeTo(account);
    this.#step = { account, kind, beganAtMs: this.#nowMs };
  }

  /** Lets the past count less. A tenant is heavy if it is among the busiest, and uses twice as much as another. */
  #age(): void {
    const factor = 0.5 ** ((this.#nowMs - this.#agedAtMs) / halfLifeMs);
    this.#agedAtMs = this.#nowMs;
    this.#hasNewTeam = false;
    let [leastMs, mostMs] = [Number.POSITIVE_INFINITY, 0];
    for (const [team, account] of this.#accounts) {
      if (this.#nowMs - account.seenAtMs > forgetAfterMs && !this.#queue.has(account)) this.#accounts.delete(team);
      else if (isTenant(team)) {
        mostMs = Math.max(mostMs, account.recentMs);
        leastMs = Math.min(leastMs, account.recentMs);
      }
      account.recentMs *= factor;
    }
    this.#heavyFromMs = mostMs > leastMs ? Math.max(minHeavyMs, 2 * leastMs, mostMs / 4) : Number.POSITIVE_INFINITY;
  }
}

/** Time is also charged to three parties that are no tenants. */
export function isTenant(team: string): boolean {
  return team !== serverTeam && team !== unverified && team !== unidentified;
}

/** A thread has one event loop, so everything in it shares one scheduler. */
export const threadTime = new ThreadTime(systemClock);

const simulatedTimeOf = memoize((clock: Stopwatch) => new ThreadTime(clock));

/** A simulated clock has its own scheduler, so that the speed of the machine cannot change a simulation. */
export function threadTimeOf(clock: Stopwatch): typeof threadTime {
  return isRealTime(clock) ? threadTime : simulatedTimeOf(clock);
}

type TimeListener = (team: string, ms: number) => void;

/** Several servers can share a thread. Each report goes to all of them, or one would take the figures of the others. */
const listenersOfThread = perThread(() => new Set<TimeListener>());

/** Tells the listener at least every second how much time each team has used. */
export function reportThreadTime(listener: TimeListener): Disposable {
  const listeners = listenersOfThread();
  let cancel: () => void;
  const report = () => {
    cancel = systemClock.timer(reportEveryMs, report);
    threadTime.report((team, ms) => {
      for (const each of listeners) each(team, ms);
    });
  };
  report();
  listeners.add(listener);
  return {
    [Symbol.dispose]() {
      cancel();
      listeners.delete(listener);
    },
  };
}
