/**
 * Reads and verifies the journals of the catalog once per period, so that damage is found before a start needs them.
 * The catalog does the repair; this job controls the speed and reports the results.
 */

import type { Clock } from '../../base/clock.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import type { Counter, Metrics } from '../../base/observe/metrics/metrics.ts';
import { MiB } from '../../base/units.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import type { Damage } from '../kv/journal/member.ts';
import type { JournalScrub, ScrubOptions } from '../kv/journal/scrub.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import { ScrubTimes } from './catalog-scrub-times.ts';

export type JournalScrubberOptions = {
  readonly catalog: Pick<OpenCatalog, 'kv' | 'scrubJournals' | 'journals'>;
  readonly jobs: Jobs;
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly periodMs: number;
};

/** This rate is too low to affect clients. */
const minBytesPerSecond = 8 * MiB;
/** A restart repeats an unfinished scrub, so large journals are read within this time, or within half a period. */
const maxScrubMs = 1_200_000;
/** Journals that the start has read only in part are checked after this time. */
const afterPartialReadMs = 10_000;
/** The rate of a scrub that an operator has started and is waiting for. */
const manualBytesPerSecond = 256 * MiB;
/** Journals that were damaged or could not be read are checked again after this time. */
const recheckAfterMs = 600_000;

export class JournalScrubber {
  readonly #options: JournalScrubberOptions;
  readonly #found: Counter;
  /** Damage that was already logged. */
  readonly #loggedDamage = new Map<VolumeId, Damage>();
  readonly #times: ScrubTimes;
  /** The journals to check again before the next full scrub. */
  #toRecheck: readonly VolumeId[];
  #recheckAtMs: number;

  constructor(options: JournalScrubberOptions) {
    this.#options = options;
    this.#found = options.metrics.counter(
      'copyset_journal_damage_found_total',
      'Number of scrubs that found damage in the journal.',
    );
    this.#times = new ScrubTimes('journal scrub', { kv: options.catalog.kv, clock: options.clock }, options.periodMs);
    this.#toRecheck = options.catalog.journals().flatMap(({ id, wasReadInPart }) => (wasReadInPart ? id : []));
    this.#recheckAtMs = options.clock.monotonicMs() + afterPartialReadMs;
  }

  /** Logs the progress of repairs, and scrubs when it is due. */
  async round(signal: AbortSignal): Promise<void> {
    const { catalog, clock, jobs, periodMs } = this.#options;
    if (catalog.journals().length === 0) return;
    this.#logDamageChanges();
    const nowMs = clock.monotonicMs();
    const isDue = await this.#times.isDue({ signal });
    if (!isDue && (this.#toRecheck.length === 0 || nowMs < this.#recheckAtMs)) return;
    const only = isDue ? undefined : this.#toRecheck;
    const work = async (job: JobControl) => {
      const scrubs = await this.#scrub({ bytesPerSecond: this.#pace(), only }, job);
      this.#toRecheck = scrubs.filter(({ outcome }) => outcome !== 'whole').map(({ id }) => id);
    };
    await jobs.finished(jobs.start({ kind: 'journal-scrub', unit: 'bytes', inBackground: true }, work), { signal });
    if (isDue) await this.#times.record(nowMs, { signal, isComplete: this.#toRecheck.length === 0 });
    this.#recheckAtMs = nowMs + Math.min(recheckAfterMs, periodMs);
  }

  /** Scrubs all journals now. */
  async scrub(job: JobControl): Promise<void> {
    await this.#scrub({ bytesPerSecond: manualBytesPerSecond }, job);
  }

  #pace(): number {
    const { catalog, periodMs } = this.#options;
    const bytes = catalog.journals().reduce((sum, journal) => sum + journal.bytes, 0);
    return Math.max(minBytesPerSecond, (bytes * 1000) / Math.min(maxScrubMs, periodMs / 2));
  }

  async #scrub(
    options: Pick<ScrubOptions, 'bytesPerSecond' | 'only'>,
    job: JobControl,
  ): Promise<readonly JournalScrub[]> {
    const { catalog } = this.#options;
    const journals = catalog.journals().filter(({ id }) => options.only?.includes(id) ?? true);
    job.expect(journals.reduce((sum, { bytes }) => sum + bytes, 0));
    const onRead = (bytes: number) => job.advance(bytes);
    const scrubs = await catalog.scrubJournals({ ...options, onRead, signal: job.signal });
    for (const scrub of scrubs) this.#report(scrub, job);
    return scrubs;
  }

  #report({ id, path, outcome, problems }: JournalScrub, job: JobControl): void {
    const { log } = this.#options;
    const unread = outcome === 'unread' ? 'could not be verified completely: ' : '';
    for (const { file, problem } of problems) {
      job.find({ where: file === '' ? path : `${path}/${file}`, problem: `${unread}${problem}` });
    }
    if (outcome === 'unread')
      log.info('Journal could not be verified completely. It will be scrubbed again.', { volume: id, problems });
    if (outcome !== 'damaged') return;
    log.warn('Journal is damaged. Rebuilding it from the catalog.', { volume: id, path, problems });
    this.#found.add(1, { volume: id });
  }

  /** Logs when a damaged journal has been repaired, or when its repair is blocked. Each event is logged once. */
  #logDamageChanges(): void {
    const { catalog, log } = this.#options;
    for (const { id, path, damage, state } of catalog.journals()) {
      const before = this.#loggedDamage.get(id);
      if (damage === undefined) this.#loggedDamage.delete(id);
      else this.#loggedDamage.set(id, damage);
      if (damage?.obstacle !== undefined && damage.obstacle !== before?.obstacle) {
        log.error('Damaged journal cannot be repaired yet. It will be tried again.', {
          volume: id,
          path,
          ...damage,
        });
      }
      const isHealed = before !== undefined && damage === undefined && state === 'ok';
      if (isHealed) log.info('Damaged journal is repaired.', { volume: id, path });
    }
  }
}
