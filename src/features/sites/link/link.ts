/**
 * A link replicates one bucket from a *source* site to this site. The source is the bucket's home, or any other writer
 * of a multi-primary bucket. The reader pulls, so the source keeps no queue for it and never needs to know whether a
 * message has arrived.
 *
 * 1. The reader reads the source's log after its own position (follow-log.ts), or scans if it has no position
 *    (scan.ts).
 * 2. It fetches the blocks that it lacks, and commits the changes in order together with the new position (receive.ts).
 * 3. It reports that position to the source. The source derives the watermark from it, and trims its log.
 *
 * This file runs steps 1 and 2 as one job, which starts again after any failure, and step 3 as a second job.
 */

import { LinkedAbort } from '../../../base/async/abort.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { BackgroundJob, JobRules, JobRunner } from '../../../base/jobs/runner.ts';
import type { Log } from '../../../base/observe/log.ts';
import {
  isStandby,
  type LinkRecord,
  type LinkReport,
  noReport,
  readLink,
  readOwnReport,
} from '../../../store/catalog/replicated.ts';
import { Candidates } from '../blocks/bases/candidates.ts';
import type { Peer } from '../peers.ts';
import { reportProgress } from '../protocol/messages.ts';
import { remedyOf } from '../protocol/problems.ts';
import { askAbout } from '../roles/agree.ts';
import { hasColdFailure, whyUnfitFor } from '../roles/fitness.ts';
import { changeReport } from '../roles/link-reports.ts';
import { findSame } from '../roles/store-roles.ts';
import { replicate } from './follow-log.ts';
import { type LinkDependencies, LinkRun } from './link-run.ts';

export type LinkOptions = Omit<LinkDependencies, 'onProgress' | 'onTask' | 'candidates'> & {
  readonly runner: JobRunner;
  readonly self: Peer;
  /** Returns how often the link should report while nothing changes. */
  readonly periodMs: () => number;
  /** Returns why this site would not take over by itself, although it is the standby. */
  readonly arbiterProblem: () => string | undefined;
  readonly start: Pick<JobRules, 'firstPauseMs'>;
};

const retryPauseMs = 1_000;
/** Garbage collection gets this long to free space, for example by deleting announced parts, before the link stops. */
const waitForSpaceMs = 60_000;
/** A busy link reports at most this often, because each report is a commit in both sites. */
const minReportPauseMs = 50;

export class Link {
  readonly #options: LinkOptions;
  readonly #candidates: Candidates;
  readonly #jobs: JobRunner;
  readonly #reporting: BackgroundJob;
  #run: { readonly run: LinkRun; readonly abort: LinkedAbort } | undefined;
  /** The number of runs that have failed since the last progress. */
  #failures = 0;
  /** When the first of these runs failed, on the monotonic clock. */
  #failsSinceMs = 0;
  /** Why the link cannot continue, for the operator. The next progress clears it. */
  #problem: Problem | undefined;
  /** The token that the link's record had when the last run failed. */
  #lastToken: string | undefined;
  /** What differences have saved since the last report was stored. */
  #newlySavedBytes = 0;

  constructor(options: LinkOptions) {
    this.#options = options;
    const { context, bucket, source, periodMs } = options;
    this.#candidates = new Candidates(context, bucket.id);
    const subject = { bucket: bucket.name, source };
    const log = options.log.with(subject);
    this.#jobs = options.runner.group({ subject });
    // Links are urgent because synchronous writes wait for them. They run with an old catalog so that it can catch up.
    const rules = { on: 'coordinator', withOldCatalog: 'run', isUrgent: true, ...options.start } as const;
    this.#reporting = this.#jobs.every('link report', { ...rules, pauseMs: periodMs }, ({ signal }) =>
      this.#report(signal),
    );
    // This round never ends by itself. The reports show whether it fails or falls behind.
    this.#jobs.every(
      'link',
      { ...rules, pauseMs: retryPauseMs, hasOwnIssue: true, stalledAfterMs: Number.POSITIVE_INFINITY },
      ({ signal }) => this.#follow(log, signal),
    );
  }

  async stop(): Promise<void> {
    await this.#jobs.stop();
  }

  async #follow(log: Log, signal: AbortSignal): Promise<void> {
    using abort = new LinkedAbort(signal);
    const onProgress = () => {
      this.#failures = 0;
      this.#problem = undefined;
      this.#reporting.wake();
    };
    const onTask = (savedBytes: number) => {
      this.#newlySavedBytes += savedBytes;
      this.#failures = 0;
      // A task does not move the link's position, so it is worth a report only if it ends a problem.
      if (this.#problem !== undefined) onProgress();
    };
    try {
      const deps = { ...this.#options, candidates: this.#candidates, onProgress, onTask };
      const run = await LinkRun.begin(deps, { signal: abort.signal });
      this.#forgetProblemIfChanged(run.link);
      this.#run = { run, abort };
      await replicate(run, (event) => {
        log.info(event === 'began' ? 'A scan of the bucket began.' : 'The scan of the bucket ended.');
        onProgress();
      });
    } catch (error) {
      if (isCopysetError(error, 'conflict')) return;
      this.#lastToken = this.#run?.run.link.token ?? this.#lastToken;
      if (!isCopysetError(error, 'site.unreachable') && !signal.aborted) this.#noteFailure(toCopysetError(error));
      throw error;
    } finally {
      this.#run = undefined;
    }
  }

  /**
   * Forgets the problem if the link's record has changed since the last failure. Another process may have taken over
   * the link and solved the problem.
   */
  #forgetProblemIfChanged({ token }: LinkRecord): void {
    if (token !== this.#lastToken) this.#problem = undefined;
  }

  /**
   * Reports a problem after the second failure in a row, or at once if the error says that the link cannot continue.
   * A standby does not wait for space, because the home's writes would wait with it.
   */
  #noteFailure(error: CopysetError): void {
    const { context, bucket } = this.#options;
    const nowMs = context.clock.monotonicMs();
    if (this.#failures === 0) this.#failsSinceMs = nowMs;
    this.#failures += 1;
    const needsSpace = error.details.obstacle === 'volume.reserve' && !isStandby(bucket);
    const mayPass = needsSpace && nowMs - this.#failsSinceMs < waitForSpaceMs;
    if (error.code === 'site.refused') this.#problem = problemOf(error);
    else if (this.#failures > 1 && !mayPass) {
      const cause = `${error.message}; ${error.hint}`;
      this.#problem = { problem: `Site ${this.#options.self.name} cannot apply the next change: ${cause}.` };
    }
    this.#reporting.wake();
  }

  async #report(signal: AbortSignal): Promise<void> {
    const { context, source, bucket, self, periodMs, wallMs } = this.#options;
    const before = (await readOwnReport(context.kv, bucket, source, { signal }))?.record;
    const link = await this.#readLink(signal);
    const isScanning = link?.applied === undefined || link.scan !== undefined;
    const newlySavedBytes = this.#newlySavedBytes;
    const savedBytes = (before?.savedBytes ?? 0) + newlySavedBytes || undefined;
    const current = await findSame(context.kv, bucket, { signal });
    const unfit = await whyUnfitFor(this.#options, { ...bucket, ...current?.record, sites: bucket.sites }, { signal });
    const trouble = unfit === undefined ? this.#problem : { problem: `${unfit}.` };
    const own = { applied: link?.applied, isScanning, periodMs: periodMs(), ...trouble, savedBytes };
    const { leftVersions = 0, leftBytes = 0 } = link?.scan ?? {};
    // A copy that needs a rejoin has diverged from the home, so its earlier watermark no longer holds.
    const watermarkMs = link?.rejoin?.isRunning === true ? undefined : before?.watermarkMs;
    const ofStandby = { isUnfit: unfit !== undefined || undefined, arbiterProblem: this.#options.arbiterProblem() };
    const lacksCold = (current && (await hasColdFailure(this.#options, current.record, { signal }))) || undefined;
    const progress = { ...own, ...ofStandby, hasColdFailure: lacksCold, watermarkMs, leftVersions, leftBytes };
    try {
      const partner = { deps: this.#options, bucket, site: source };
      const answer = await askAbout(partner, reportProgress, progress, { signal }).catch((error: unknown) => {
        if (!isCopysetError(error, 'site.refused')) throw error;
        const { pendingChanges, pendingBytes } = before ?? noReport;
        return { pendingChanges, pendingBytes, watermarkMs, ...problemOf(error) };
      });
      // Another process may have solved the problem while the source's answer was delayed.
      if (own.problem !== undefined && (await this.#readLink(signal))?.token !== link?.token) return;
      const contact = { site: self.name, siteNumber: self.number, revision: 0, contactMs: Math.floor(wallMs()) };
      const next = (stored: LinkReport | undefined) => ({ ...own, ...answer, ...contact, floor: stored?.floor });
      await changeReport(context.kv, { bucket, from: source, to: self.name }, next, { signal });
      this.#newlySavedBytes -= newlySavedBytes;
    } catch (error) {
      if (!isCopysetError(error, 'site.unreachable', 'busy', 'conflict')) throw error;
    }
    await context.clock.sleep(minReportPauseMs, { signal });
  }

  /**
   * Reads the link's record. A new rejoin deletes the position, but a run that is waiting for the source would not
   * notice that, so this method aborts such a run.
   */
  async #readLink(signal: AbortSignal): Promise<LinkRecord | undefined> {
    const { context, bucket, source } = this.#options;
    const running = this.#run;
    const hadPosition = running?.run.link.applied !== undefined;
    const link = await readLink(context.kv, bucket.id, source, { signal });
    if (link !== undefined && running === undefined && this.#run === undefined) this.#forgetProblemIfChanged(link);
    if (link?.applied !== undefined) return link;
    if (hadPosition) running?.abort.abort(new CopysetError('conflict', 'the link must scan again'));
    if (link?.rejoin?.isRunning === true) this.#problem = undefined;
    return link;
  }
}

type Problem = Pick<LinkReport, 'problem' | 'remedy'>;

function problemOf({ message, details }: CopysetError): Problem {
  return { problem: `${message}.`, remedy: remedyOf(details) };
}
