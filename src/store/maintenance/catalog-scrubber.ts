/**
 * Verifies the catalog once per period, on the coordinator. A shared catalog cannot repair a record by itself, so its
 * damage is recorded in it, where all nodes see it, also after a restart:
 *
 * 1. A node that meets damage in any call records that.
 * 2. While the record exists, the coordinator verifies again and again, and stores what it finds.
 * 3. A verification that finds nothing deletes the record.
 *
 * The record only informs. Deletions are stopped by `Kv.confirmReads`.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { Log } from '../../base/observe/log.ts';
import { damageCodec, damageKey } from '../catalog/records/damage.ts';
import { readRecord } from '../catalog/stored.ts';
import type { Verification } from '../kv/verification.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import { surveyCatalog } from '../startup/catalog/verify-catalog.ts';
import { ScrubTimes } from './catalog-scrub-times.ts';
import type { Duties } from './duties.ts';

type CatalogScrubberOptions = {
  readonly catalog: Pick<OpenCatalog, 'kv' | 'hasJournals' | 'takeDamage' | 'verifyRecords'>;
  readonly duties: Pick<Duties, 'isCoordinator'>;
  readonly jobs: Jobs;
  readonly clock: Clock;
  readonly log: Log;
  readonly scrubPeriodMs: number;
};

const minPollMs = 5_000;
const pausePerTimeTaken = 9;
const maxRecordedProblems = 20;

export class CatalogScrubber {
  readonly #options: CatalogScrubberOptions;
  /** The problems that this node has last read or found. */
  #known: readonly string[] = [];
  /** Whether the record lacks them, because the damage has also kept it from being written. */
  #isUnrecorded = false;
  readonly #times: ScrubTimes;
  #pollAtMs = 0;

  constructor(options: CatalogScrubberOptions) {
    this.#options = options;
    const { catalog, clock, scrubPeriodMs } = options;
    this.#times = new ScrubTimes('catalog scrub', { kv: catalog.kv, clock }, scrubPeriodMs);
  }

  /** Whether this node has found or read damage. It asks no catalog, which a damaged record can make fail. */
  get knowsDamage(): boolean {
    return this.#known.length > 0;
  }

  async round(call: CallOptions): Promise<void> {
    const { clock, duties, jobs } = this.#options;
    await this.#recordMetDamage(call);
    const beganMs = clock.monotonicMs();
    if (beganMs < this.#pollAtMs || (!duties.isCoordinator() && this.#known.length === 0)) return;
    this.#pollAtMs = beganMs + minPollMs;
    const isDue = (await this.#read(call)).length > 0 || (await this.#times.isDue(call));
    if (!isDue || !(duties.isCoordinator() || this.#isUnrecorded)) return;
    const work = async (job: JobControl) => void (await this.scrub(job));
    try {
      await jobs.finished(jobs.start({ kind: 'catalog-verify', unit: 'records', inBackground: true }, work), call);
      await this.#times.record(beganMs, { ...call, isComplete: this.#known.length === 0 });
    } finally {
      const nowMs = clock.monotonicMs();
      this.#pollAtMs = nowMs + Math.max(minPollMs, pausePerTimeTaken * (nowMs - beganMs));
    }
  }

  /** Verifies the catalog now, and records the result. */
  async scrub(job: JobControl): Promise<Verification> {
    const { catalog } = this.#options;
    // The verification supersedes what earlier calls have met.
    catalog.takeDamage?.();
    const { kv, verifyRecords: verify } = catalog;
    const found = await surveyCatalog(verify === undefined ? kv : { verify }, job);
    const problems = found.problems.slice(0, maxRecordedProblems);
    const isRecorded = problems.join() === (await this.#read(job)).join() && !this.#isUnrecorded;
    if (!isRecorded) await this.#record(problems, job);
    return found;
  }

  /** Resolves with the damage that any node has found. */
  async problems(call: CallOptions): Promise<readonly string[]> {
    await this.#recordMetDamage(call);
    return await this.#read(call);
  }

  async #recordMetDamage(call: CallOptions): Promise<void> {
    const met = this.#options.catalog.takeDamage?.();
    if (met !== undefined && (await this.#read(call)).length === 0) await this.#record([met], call);
  }

  async #read({ signal }: CallOptions): Promise<readonly string[]> {
    const { kv, hasJournals } = this.#options.catalog;
    if (hasJournals || this.#isUnrecorded) return this.#known;
    try {
      this.#known = (await readRecord(kv, damageCodec, damageKey, { signal }))?.record.problems ?? [];
    } catch (error) {
      if (!isCopysetError(error, 'catalog.damaged')) throw error;
      this.#known = [error.message];
      this.#isUnrecorded = true;
    }
    return this.#known;
  }

  async #record(problems: readonly string[], { signal }: CallOptions): Promise<void> {
    const { catalog, log } = this.#options;
    if (problems.length === 0) log.info('The catalog is intact again.');
    else if (this.#known.length === 0) log.error('The catalog is damaged. No garbage is collected.', { problems });
    const put = [{ key: damageKey, value: damageCodec.encode({ problems }) }];
    const change = { ...(problems.length === 0 ? { delete: [damageKey] } : { put }), isEssential: true };
    const result = catalog.hasJournals ? undefined : await catalog.kv.commit(change, { signal }).catch(throwIfBug);
    this.#known = problems;
    this.#isUnrecorded = result === undefined && problems.length > 0;
  }
}
