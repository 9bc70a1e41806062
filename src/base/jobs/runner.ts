/**
 * Runs the background jobs of a process. A job repeats a *round*, with a pause in between, until it is stopped. The
 * runner skips the rounds that must not run here or now, pauses longer after each failure, and knows which jobs keep
 * failing or make no progress. So a round throws its errors instead of logging them. A round that finds nothing to do
 * can end with a `Rest`.
 */
import type { CallOptions } from '../async/abort.ts';
import type { Clock } from '../clock.ts';
import { CopysetError, type ErrorCode, throwIfBug, toCopysetError } from '../errors.ts';
import type { Log } from '../observe/log.ts';
import { withoutPasswords } from '../text/without-passwords.ts';
import { Ticks } from './ticks.ts';

export type JobRules = {
  /** The coordinator can change during a round, so its jobs must be safe to run twice. */
  readonly on: 'coordinator' | 'every-node';
  /** A job must pause if outdated records could make it destroy data, or tell others something untrue. */
  readonly withOldCatalog: 'pause' | 'run';
  readonly pauseMs: number | (() => number);
  /** The pause before the first round. By default, that round begins at once. */
  readonly firstPauseMs?: number;
  /** The pause after a first failure. By default it is the usual pause, but at most a minute. */
  readonly retryMs?: number;
  /** Failures do not lengthen the pauses of an urgent job, because safety or a failover depends on its pace. */
  readonly isUrgent?: boolean;
  /**
   * Set this if rounds wait for a timeout of a few pauses. The pauses are then not shortened unless the job rests,
   * because the timeout would often end just after a round, and be noticed a whole pause later. A function says
   * whether a timeout is running now.
   */
  readonly measuresTime?: boolean | (() => boolean);
  /** `status` has a more specific issue for the failures of this job, so the runner only logs them. */
  readonly hasOwnIssue?: boolean;
  /** Set if a round runs until it fails. A minute of progress then counts as a success. */
  readonly isEndless?: boolean;
  /** How long a round may go without progress before it is reported. */
  readonly stalledAfterMs?: number;
  /** For a round that waits for other work: returns the monotonic time at which that work last advanced. */
  readonly advancedAtMs?: () => number;
  /** The runner calls this function in place of each round that it skips. */
  readonly onPause?: () => void;
};

/** What a long round uses between its steps. */
export type RoundControl = {
  /** Whether `on` and `withOldCatalog` still let the job run. The runner itself asks only before a round. */
  readonly mayContinue: () => boolean;
  readonly noteProgress: () => void;
};

export type Round = (call: { readonly signal: AbortSignal }, control: RoundControl) => Promise<unknown>;

/**
 * A job whose round returns this has no further round until something changes, until it is woken, or for a minute.
 *
 * After each pause, the runner asks `lasts` whether the reason for the rest still holds. It tests a state and not an
 * event, so no change can be missed, and work begins as early as without a rest. It should make only small reads, and
 * all at once, so that the resting jobs share one call of the catalog. If it rejects, a round follows. Without `lasts`,
 * the code that creates work must wake the job.
 */
export class Rest {
  readonly lasts: ((call: CallOptions) => Promise<boolean>) | undefined;

  constructor(lasts?: Rest['lasts']) {
    this.lasts = lasts;
  }
}

export type BackgroundJob = AsyncDisposable & {
  /** Ends the pause or the rest, even after a failure. If a round is running, the next one follows it at once. */
  wake(): void;
  /** Aborts the round and waits for it. */
  stop(): Promise<void>;
};

export type FailingJob = {
  readonly name: string;
  /** Tells jobs of the same name apart, as in "bucket models". It may be empty. */
  readonly subject: string;
  readonly code: ErrorCode | 'stalled';
  readonly reason: string;
};

/** The facts to which `on` and `withOldCatalog` refer. */
type NodeFacts = { readonly isCoordinator: () => boolean; readonly isCatalogOld: () => boolean };
type RunnerOptions = { readonly clock: Clock; readonly log: Log; readonly facts?: NodeFacts };
type Subject = Readonly<Record<string, string>>;

/** Shorter failures are not reported, because restarts and elections cause them. */
const reportAfterMs = 60_000;
/** A round that still makes progress this much later than the last one failed is not reported. */
const recoveredAfterMs = 10_000;
const defaultStalledAfterMs = 15 * 60_000;
const maxDefaultRetryMs = 60_000;
/** A frequent job pauses longer by a share of the time that it has been failing, so it resumes soon after an outage. */
const backoff = { share: 0.1, maxMs: 30_000 };
/** Only costly failures justify a long pause, because the warning and the work both wait for the next attempt. */
const pausePerFailedTime = 9;
/** This limits the harm of a rest whose condition overlooks a reason for work. */
const maxRestMs = 60_000;
const maxReasonLength = 500;

export class JobRunner {
  readonly #options: RunnerOptions;
  /** The jobs of this runner and of its groups. */
  readonly #jobs = new Set<RunningJob>();
  #ancestors: readonly JobRunner[] = [];
  #subject: Subject = {};
  #ticks: Ticks;

  /** Without `facts`, as in an edge or before the store is open, the runner accepts only jobs that always run. */
  constructor(options: RunnerOptions) {
    this.#options = options;
    this.#ticks = new Ticks(options.clock);
  }

  /** Returns a runner for jobs that stop together. This runner reports them too, and stops those that are left. */
  group({ subject, ...options }: { readonly subject?: Subject; readonly facts?: NodeFacts } = {}): JobRunner {
    const group = new JobRunner({ ...this.#options, ...options });
    group.#ancestors = [...this.#ancestors, this];
    group.#ticks = this.#ticks;
    group.#subject = { ...this.#subject, ...subject };
    return group;
  }

  /** Starts a job. `name` becomes the label of a metric, so any variable part belongs in the `subject` of a group. */
  every(name: string, rules: JobRules, round: Round): BackgroundJob {
    const { clock, log } = this.#options;
    const mayRun = this.#conditionOf(name, rules);
    const job = new RunningJob({ name, subject: this.#subject, rules, round, mayRun, clock, log, ticks: this.#ticks });
    for (const runner of [...this.#ancestors, this]) {
      runner.#jobs.add(job);
      void job.ended.then(() => runner.#jobs.delete(job));
    }
    return job;
  }

  failing(): FailingJob[] {
    return [...this.#jobs].flatMap((job) => job.trouble() ?? []);
  }

  async stop(): Promise<void> {
    // A round may start another job while it is being stopped.
    while (this.#jobs.size > 0) await Promise.all([...this.#jobs].map((job) => job.stop()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #conditionOf(name: string, { on, withOldCatalog }: JobRules): () => boolean {
    if (on === 'every-node' && withOldCatalog === 'run') return () => true;
    const { facts } = this.#options;
    if (facts === undefined) throw new CopysetError('bug', `the job "${name}" needs the runner of an open store`);
    return () => (on === 'every-node' || facts.isCoordinator()) && (withOldCatalog === 'run' || !facts.isCatalogOld());
  }
}

type JobDependencies = Pick<RunnerOptions, 'clock' | 'log'> & {
  readonly name: string;
  readonly subject: Subject;
  readonly rules: JobRules;
  readonly round: Round;
  readonly mayRun: () => boolean;
  readonly ticks: Ticks;
};

/** An unbroken series of failed rounds. `error` and `tookMs` describe the last one. */
type Failures = {
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  readonly error: CopysetError;
  readonly tookMs: number;
};

/** All times in this class are monotonic. */
class RunningJob implements BackgroundJob {
  readonly ended: Promise<void>;
  readonly #deps: JobDependencies;
  readonly #stop = new AbortController();
  /** Whether `wake` was called since the last round began. */
  #isWoken = false;
  #endPause: (() => void) | undefined;
  #rest: (Rest & { readonly untilMs: number }) | undefined;
  #round: { readonly beganAtMs: number; advancedAtMs: number } | undefined;
  #failures: Failures | undefined;

  constructor(deps: JobDependencies) {
    this.#deps = deps;
    this.ended = this.#run();
  }

  wake(): void {
    this.#isWoken = true;
    this.#endPause?.();
  }

  async stop(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', `${this.#deps.name} is stopping`));
    this.wake();
    await this.ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  trouble(): FailingJob | undefined {
    const { clock, rules, mayRun } = this.#deps;
    if (!mayRun()) return undefined;
    const failures = this.#failures;
    if (this.#round !== undefined) {
      const advancedAtMs = Math.max(this.#round.advancedAtMs, rules.advancedAtMs?.() ?? Number.NEGATIVE_INFINITY);
      const idleMs = clock.monotonicMs() - advancedAtMs;
      if (idleMs > (rules.stalledAfterMs ?? defaultStalledAfterMs))
        return this.#describe('stalled', `no progress for ${Math.floor(idleMs / 60_000)} minutes`);
      // A round may take hours, so the job counts as recovered once it gets further than the failed round.
      if (advancedAtMs - this.#round.beganAtMs > (failures?.tookMs ?? 0) + recoveredAfterMs) return undefined;
    }
    if (failures === undefined || rules.hasOwnIssue === true) return undefined;
    const { firstAtMs, lastAtMs, error } = failures;
    return lastAtMs - firstAtMs < reportAfterMs ? undefined : this.#describe(error.code, error.message);
  }

  #describe(code: FailingJob['code'], message: string): FailingJob {
    const { name, subject } = this.#deps;
    const reason = withoutPasswords(message)
      .replaceAll(/[\s\p{Cc}]+/gu, ' ')
      .slice(0, maxReasonLength);
    const phrases = Object.entries(subject).map((entry) => entry.join(' '));
    return { name, subject: phrases.join(', '), code, reason };
  }

  async #run(): Promise<void> {
    const { clock, rules, round, mayRun } = this.#deps;
    const { signal } = this.#stop;
    const control = { mayContinue: mayRun, noteProgress: () => this.#noteProgress() };
    if (rules.firstPauseMs !== undefined) await this.#pause(rules.firstPauseMs);
    while (!signal.aborted) {
      const beganAtMs = clock.monotonicMs();
      const rest = this.#isWoken || beganAtMs >= (this.#rest?.untilMs ?? 0) ? undefined : this.#rest;
      this.#isWoken = false;
      this.#rest = undefined;
      this.#round = { beganAtMs, advancedAtMs: beganAtMs };
      try {
        if (rest?.lasts !== undefined && mayRun() && (await rest.lasts({ signal }).catch(throwIfBug)))
          this.#rest = rest;
        else if (!mayRun()) rules.onPause?.();
        else if (!signal.aborted) this.#noteResult(await round({ signal }, control));
        this.#failures = undefined;
      } catch (error) {
        if (!signal.aborted) this.#noteFailure(error, beganAtMs);
      }
      this.#round = undefined;
      await this.#pause(this.#nextPauseMs());
    }
  }

  #noteResult(result: unknown): void {
    if (result instanceof Rest)
      this.#rest = { lasts: result.lasts, untilMs: this.#deps.clock.monotonicMs() + maxRestMs };
  }

  #noteProgress(): void {
    const round = this.#round;
    if (round === undefined) return;
    const { clock, rules } = this.#deps;
    round.advancedAtMs = clock.monotonicMs();
    if (rules.isEndless === true && round.advancedAtMs - round.beganAtMs >= reportAfterMs) this.#failures = undefined;
  }

  /** A failure that repeats is logged only once. */
  #noteFailure(thrown: unknown, beganAtMs: number): void {
    const { name, subject, clock, log } = this.#deps;
    const error = toCopysetError(thrown);
    if (error.message !== this.#failures?.error.message)
      log.warn('Background job failed and will be tried again.', { ...subject, job: name, error: thrown });
    const lastAtMs = clock.monotonicMs();
    const firstAtMs = this.#failures?.firstAtMs ?? lastAtMs;
    this.#failures = { firstAtMs, lastAtMs, error, tookMs: lastAtMs - beganAtMs };
  }

  #nextPauseMs(): number {
    const { pauseMs, retryMs, isUrgent } = this.#deps.rules;
    const usualMs = typeof pauseMs === 'number' ? pauseMs : pauseMs();
    if (this.#rest !== undefined && this.#rest.lasts === undefined) return Math.max(usualMs, maxRestMs);
    if (this.#failures === undefined) return usualMs;
    const firstMs = retryMs ?? Math.min(usualMs, maxDefaultRetryMs);
    if (isUrgent === true) return firstMs;
    const failedForMs = this.#failures.lastAtMs - this.#failures.firstAtMs;
    const extraMs = Math.min(backoff.maxMs, Math.floor(backoff.share * failedForMs));
    // `failedForMs` includes all earlier pauses, so the pause of a rare job doubles up to this limit.
    const limitMs = Math.min(usualMs, Math.floor(pausePerFailedTime * this.#failures.tookMs));
    return Math.max(firstMs + extraMs, Math.min(limitMs, firstMs + Math.floor(failedForMs)));
  }

  async #pause(ms: number): Promise<void> {
    if (this.#isWoken) return;
    const { clock, ticks, rules } = this.#deps;
    const measuresTime = typeof rules.measuresTime === 'function' ? rules.measuresTime() : rules.measuresTime;
    const isExact = this.#failures !== undefined || (measuresTime === true && this.#rest === undefined);
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#endPause = resolve;
    const cancel = (isExact ? clock : ticks).timer(ms, resolve);
    await promise;
    cancel();
  }
}
