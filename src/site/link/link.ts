/**
 * A link replicates one bucket from its home to this site. The replica pulls, so the home keeps no queue for it and
 * never needs to know whether a message has arrived.
 *
 * 1. The replica reads the home's log after its own position (follow-log.ts), or scans if it has none (scan.ts).
 * 2. It fetches the blocks that it lacks, and commits the changes in order together with the new position (receive.ts).
 * 3. It reports that position to the home. The home derives the watermark from it, and trims its log.
 *
 * This file runs steps 1 and 2 as one job, which starts again after any failure, and step 3 as another.
 */
import { LinkedAbort } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { type LinkRecord, linkCodec, linkKey, linkReportCodec, linkReportKey } from '../../catalog/records/link.ts';
import { readRecord } from '../../catalog/stored.ts';
import { BackgroundJob } from '../../jobs/background-job.ts';
import type { Log } from '../../observe/log.ts';
import { followHome } from '../bucket-sites.ts';
import { ask, type Peer } from '../peers.ts';
import { replicate } from './follow-log.ts';
import { type LinkParts, LinkRun } from './link-run.ts';
import { reportProgress } from './messages.ts';

export type LinkOptions = Omit<LinkParts, 'onProgress'> & {
  readonly self: Peer;
  readonly wallMs: () => number;
  /** Returns how often the link should report while nothing changes. */
  readonly periodMs: () => number;
};

const retryPauseMs = 1_000;
/** A busy link reports at most this often, because each report is a commit in both sites. */
const minReportPauseMs = 50;

export class Link {
  readonly #options: LinkOptions;
  readonly #following: BackgroundJob;
  readonly #reporting: BackgroundJob;
  #run: { readonly run: LinkRun; readonly abort: LinkedAbort } | undefined;
  /** The number of runs that have failed since the last progress. */
  #failures = 0;
  #problem: string | undefined;

  constructor(options: LinkOptions) {
    this.#options = options;
    const { context, bucket, home, periodMs } = options;
    const shared = { clock: context.clock, log: options.log.with({ bucket: bucket.name, home }) };
    const round = (signal: AbortSignal) => this.#report(signal);
    this.#reporting = new BackgroundJob({
      ...shared,
      name: 'link report',
      round,
      get pauseMs() {
        return periodMs();
      },
    });
    const follow = (signal: AbortSignal) => this.#follow(shared.log, signal);
    this.#following = new BackgroundJob({ ...shared, name: 'link', pauseMs: retryPauseMs, round: follow });
  }

  async stop(): Promise<void> {
    await Promise.all([this.#following.stop(), this.#reporting.stop()]);
  }

  async #follow(log: Log, signal: AbortSignal): Promise<void> {
    using abort = new LinkedAbort(signal);
    const onProgress = () => {
      [this.#failures, this.#problem] = [0, undefined];
      this.#reporting.wake();
    };
    try {
      const run = await LinkRun.begin({ ...this.#options, onProgress }, { signal: abort.signal });
      this.#run = { run, abort };
      await replicate(run, (event) => {
        log.info(event === 'began' ? 'A scan of the bucket began.' : 'The scan of the bucket ended.');
        onProgress();
      });
    } catch (error) {
      if (isCopysetError(error, 'conflict')) return;
      if (!isCopysetError(error, 'site.unreachable') && !signal.aborted) this.#noteFailure(toCopysetError(error));
      throw error;
    } finally {
      this.#run = undefined;
    }
  }

  /** A single failure is no problem for an operator, unless the error itself says that the link cannot continue. */
  #noteFailure(error: CopysetError): void {
    this.#failures += 1;
    if (error.code === 'site.refused') this.#problem = `${error.message}.`;
    else if (this.#failures > 1)
      this.#problem = `Site ${this.#options.self.name} cannot apply the next change: ${error.message}; ${error.hint}.`;
    this.#reporting.wake();
  }

  async #report(signal: AbortSignal): Promise<void> {
    const { context, peers, home, bucket, self, periodMs, wallMs } = this.#options;
    const { kv, clock } = context;
    const key = linkReportKey(bucket.id, self.name);
    const before = (await readRecord(kv, linkReportCodec, key, { signal }))?.record;
    const link = await this.#readLink(signal);
    const isScanning = link?.applied === undefined || link.scan !== undefined;
    const own = { applied: link?.applied, isScanning, periodMs: periodMs(), problem: this.#problem };
    const { leftVersions = 0, leftBytes = 0 } = link?.scan ?? {};
    const watermarkMs = link?.rejoin?.isRunning === true ? undefined : before?.watermarkMs;
    const progress = { ...bucket, ...own, watermarkMs, leftVersions, leftBytes };
    const store = async (answer: {
      pendingChanges: number;
      pendingBytes: number;
      watermarkMs?: number | undefined;
      problem?: string;
    }) => {
      const report = {
        ...own,
        ...answer,
        site: self.name,
        siteNumber: self.number,
        revision: 0,
        contactMs: Math.floor(wallMs()),
      };
      await kv.commit({ put: [{ key, value: linkReportCodec.encode(report) }], isEssential: true }, { signal });
    };
    try {
      const { sites, ...answer } = await ask({ peers, site: home }, reportProgress, progress, { signal });
      await followHome(kv, bucket, sites, { signal });
      await store(answer);
    } catch (error) {
      throwIfBug(error);
      if (isCopysetError(error, 'site.unreachable')) return;
      if (!isCopysetError(error, 'site.refused')) throw error;
      const { pendingChanges = 0, pendingBytes = 0 } = before ?? {};
      await store({ pendingChanges, pendingBytes, watermarkMs, problem: `${error.message}.` });
    }
    await clock.sleep(minReportPauseMs, { signal });
  }

  /** Reads the link's record, and ends a run that has not noticed a new rejoin because it waits for the home. */
  async #readLink(signal: AbortSignal): Promise<LinkRecord | undefined> {
    const { context, bucket } = this.#options;
    const running = this.#run;
    const hadPosition = running?.run.link.applied !== undefined;
    const link = (await readRecord(context.kv, linkCodec, linkKey(bucket.id), { signal }))?.record;
    if (link?.applied !== undefined) return link;
    if (hadPosition) running?.abort.abort(new CopysetError('conflict', 'the link must scan again'));
    if (link?.rejoin?.isRunning === true) this.#problem = undefined;
    return link;
  }
}
