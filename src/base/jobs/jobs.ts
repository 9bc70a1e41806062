/**
 * Long-running jobs with their progress, remaining time and findings. If a caller requests a job that is already
 * running, it gets the progress of the running job.
 */

import { type CallOptions, raceAbort, throwIfAborted } from '../async/abort.ts';
import type { Clock } from '../clock.ts';
import { CopysetError, toCopysetError } from '../errors.ts';
import type { ErrorParts, Finding, JobKind, JobProgress } from './job-progress.ts';

export type JobWork = (job: JobControl) => Promise<void>;

/** The interface through which a job reports its progress. */
export type JobControl = {
  readonly signal: AbortSignal;
  /** Sets the number of remaining units. */
  expect(left: number): void;
  advance(units: number): void;
  find(finding: Finding): void;
  /** Says what the job is waiting for, or with undefined that it goes on. */
  waitFor(reason: string | undefined): void;
};

export type ShownJob = Disposable & Pick<JobControl, 'advance'>;

export type JobRequest = {
  readonly kind: JobKind;
  readonly volume?: string;
  readonly volumeName?: string | undefined;
  readonly ofNode?: string;
  readonly bucket?: string;
  readonly unit: JobProgress['unit'];
  /** Whether this is a slow, scheduled job. An operator's request for the same work starts a separate job. */
  readonly inBackground?: boolean;
  /** Whether the job checks more than usual, so that a running job of its kind cannot stand in for it. */
  readonly isDeep?: boolean;
  /** Names the work that the job finds at its start. A running job with another scope cannot stand in for it. */
  readonly scope?: string | undefined;
  /** Returns further fields for the last report, which every follower gets. */
  readonly outcome?: () => object;
};

type Job = {
  readonly request: JobRequest;
  /**
   * The first progress, on the monotonic clock. The time before it goes to planning, so the rate is measured from here.
   */
  first?: { readonly atMs: number; readonly done: number };
  progress: JobProgress;
  /** When the job began or last reported progress, on the monotonic clock. */
  advancedAtMs: number;
  readonly findings: Finding[];
  readonly ended: Promise<void>;
  failure: CopysetError | undefined;
  wasFollowed?: true;
};

const followIntervalMs = 500;
/** A rate that was measured for a shorter time says little about the remaining time. */
const minMeasuredMs = 3_000;
/** The number of finished jobs that can still be followed. It applies separately to those that had a follower. */
const maxRemembered = 32;
/** A failing disk can cause millions of findings. */
const maxFindings = 10_000;
const furtherFindings: Finding = { where: 'other places', problem: 'further findings are not listed' };

export class Jobs {
  readonly #clock: Clock;
  readonly #stop = new AbortController();
  readonly #jobs = new Map<string, Job>();
  #started = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Running jobs, newest last. */
  running(): JobProgress[] {
    return [...this.#jobs.values()]
      .map((job) => ({ ...job.progress, ...this.#etaOf(job) }))
      .filter(({ state }) => state === 'running');
  }

  /** The monotonic time of the last progress in jobs of these kinds. A job that says what it waits for is not idle. */
  advancedAtMs(...kinds: readonly JobKind[]): number {
    const timeOf = ({ progress, advancedAtMs }: Job) =>
      progress.state === 'running' && progress.waitsFor !== undefined ? this.#clock.monotonicMs() : advancedAtMs;
    return Math.max(...[...this.#jobs.values()].filter(({ request }) => kinds.includes(request.kind)).map(timeOf));
  }

  /** Starts the job, or returns the id of the same job if it is already running. */
  start(request: JobRequest, work: JobWork): string {
    const same = [...this.#jobs.values()].find(
      (job) => job.progress.state === 'running' && isSame(job.request, request),
    );
    if (same !== undefined) return same.progress.id;
    const { inBackground: _, isDeep: _isDeep, scope: _scope, outcome: _outcome, ...shown } = request;
    this.#started += 1;
    const id = `${request.kind}-${this.#started}`;
    const job: Job = {
      request,
      progress: { ...shown, id, state: 'running', done: 0, isPreparing: true, startedAtMs: this.#clock.wallMs() },
      advancedAtMs: this.#clock.monotonicMs(),
      findings: [],
      ended: Promise.resolve().then(() => this.#run(id, work)),
      failure: undefined,
    };
    this.#jobs.set(id, job);
    return id;
  }

  /** Shows work that the caller runs and cancels itself as a job, until the result is disposed. */
  show(request: JobRequest): ShownJob {
    const started = Promise.withResolvers<JobControl>();
    const ended = Promise.withResolvers<void>();
    this.start(request, (job) => {
      started.resolve(job);
      return raceAbort(ended.promise, job.signal);
    });
    return {
      advance: (units) => void started.promise.then((job) => job.signal.aborted || job.advance(units)),
      [Symbol.dispose]: ended.resolve,
    };
  }

  async #run(id: string, work: JobWork): Promise<void> {
    const update = (change: Partial<JobProgress>) => {
      const job = this.#job(id);
      if (change.done !== undefined || 'waitsFor' in change) job.advancedAtMs = this.#clock.monotonicMs();
      job.progress = { ...job.progress, ...change };
    };
    const report = (change: Partial<JobProgress>) => update({ ...change, isPreparing: undefined });
    const control: JobControl = {
      signal: this.#stop.signal,
      expect: (left) => report({ total: this.#job(id).progress.done + left }),
      advance: (units) => {
        const job = this.#job(id);
        report({ done: job.progress.done + units });
        if (units > 0) job.first ??= { atMs: this.#clock.monotonicMs(), done: units };
      },
      find: (finding) => {
        const { findings } = this.#job(id);
        report({});
        if (findings.length <= maxFindings) findings.push(findings.length < maxFindings ? finding : furtherFindings);
      },
      waitFor: (waitsFor) => report({ waitsFor }),
    };
    try {
      await work(control);
      report({ state: 'done' });
    } catch (error) {
      const failure = toCopysetError(error);
      this.#job(id).failure = failure;
      update({ state: 'failed', error: failure.message, errorCode: failure.code, errorParts: partsOf(failure) });
    }
    this.#forgetOldest();
  }

  /** Frequent background jobs must not push out a result for which an operator will come back. */
  #forgetOldest(): void {
    const ended = [...this.#jobs.values()].filter(({ progress }) => progress.state !== 'running');
    for (const group of Map.groupBy(ended, ({ wasFollowed }) => wasFollowed).values())
      for (const { progress } of group.slice(0, -maxRemembered)) this.#jobs.delete(progress.id);
  }

  #job(id: string): Job {
    const job = this.#jobs.get(id);
    if (job === undefined)
      throw new CopysetError('not_found', `there is no job ${id}; \`copyset status\` shows the running ones`);
    return job;
  }

  /** Yields the progress until the job ends, each time with the new findings. */
  async *follow(id: string, options: CallOptions = {}): AsyncGenerator<JobProgress> {
    const job = this.#job(id);
    job.wasFollowed = true;
    for (let shown = 0; ;) {
      throwIfAborted(options.signal);
      const { progress } = job;
      const findings = job.findings.slice(shown);
      shown += findings.length;
      const outcome = progress.state === 'running' ? undefined : job.request.outcome?.();
      yield { ...progress, ...outcome, ...this.#etaOf(job), ...(findings.length > 0 ? { findings } : {}) };
      if (progress.state !== 'running') return;
      await Promise.race([job.ended, this.#clock.sleep(followIntervalMs, options)]);
    }
  }

  /** Resolves when the job is done; rejects if it failed. */
  async finished(id: string, options: CallOptions = {}): Promise<void> {
    const job = this.#job(id);
    await raceAbort(job.ended, options.signal);
    if (job.failure !== undefined) throw job.failure;
  }

  #etaOf({ first, progress: { done, total, state } }: Job): { etaMs?: number } {
    if (state !== 'running' || total === undefined || first === undefined || done === first.done) return {};
    const measuredMs = this.#clock.monotonicMs() - first.atMs;
    if (measuredMs < minMeasuredMs) return {};
    return { etaMs: Math.round((measuredMs / (done - first.done)) * Math.max(0, total - done)) };
  }

  /** Cancels all running jobs and waits for them. */
  async stop(): Promise<void> {
    this.#stop.abort(new CopysetError('closed', 'the server is stopping'));
    await Promise.all([...this.#jobs.values()].map(({ ended }) => ended));
  }
}

function partsOf({ details }: CopysetError): ErrorParts | undefined {
  const { problem, advice, losses } = details as ErrorParts;
  return (problem ?? losses) === undefined ? undefined : { problem, advice, losses };
}

function isSame(left: JobRequest, right: JobRequest): boolean {
  const isSameSubject = left.volume === right.volume && left.ofNode === right.ofNode && left.bucket === right.bucket;
  const isSameManner = left.inBackground === right.inBackground && left.isDeep === right.isDeep;
  return left.kind === right.kind && isSameSubject && isSameManner && left.scope === right.scope;
}
