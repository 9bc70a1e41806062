/**
 * Decides how much of the change log is kept. A node that restarts reads the log to check only what has changed
 * meanwhile, and in a large site heartbeats alone use 100,000 revisions in about a minute. So a site keeps the last
 * hour. A limit in bytes overrides that hour and all cursors.
 *
 * Revisions have no dates, and a wall clock can jump. The coordinator therefore adds the current revision to a list
 * whenever it has seen that list unchanged for a minute of its monotonic clock. The list is stored in the catalog, so
 * that the next coordinator continues it. Outages, slow rounds and lost writes only make the hour longer.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { Clock } from '../../base/clock.ts';
import { isCopysetError } from '../../base/errors.ts';
import { GiB, MiB } from '../../base/units.ts';
import { defineRecord, listField, required, uintField } from '../catalog/codec.ts';
import { JobPosition, trimChanges } from '../catalog/positions.ts';
import type { KvStatus, Revision } from '../kv/kv.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { Duties } from './duties.ts';

export type LogTrimmerOptions = {
  readonly catalog: Pick<OpenCatalog, 'kv' | 'status' | 'isFull' | 'hasQuota'>;
  readonly clock: Clock;
  readonly duties: Pick<Duties, 'node'>;
  readonly retained?: typeof retainedRevisions;
};

const minuteMs = 60_000;
const retainedMinutes = 60;
/** The log also retains any older revisions that a reader still needs. */
const retainedRevisions = { atLeast: 100_000, whenFull: 1_000 };
/** From this share of etcd's quota on, the hour is given up, so that the log never causes a warning about space. */
const maxShareOfQuota = 0.25;
/** From this share on, the log is no longer kept for the next backup. */
const tightShareOfQuota = 0.7;
const nearlyFullShare = 0.8;
/** In a nearly full etcd, the log must be much smaller than the remaining space, or overwrites would fill that. */
const maxLog = { bytes: 4 * GiB, shareOfQuota: 1 / 8, shareWhenNearlyFull: 1 / 32 };
/**
 * For each page of the log, etcd reads all the rest and applies no commits meanwhile. Beyond this size, a scan does
 * less harm, so more is kept only for readers that are running.
 */
const maxIdleEtcdLogBytes = 128 * MiB;
/** This size is assumed while a driver cannot tell the size of its log. */
const usualRevisionBytes = 512;

/** The revisions are at least a minute apart, and the oldest comes first. */
const codec = defineRecord('recent revisions', 1, { revisions: required(1, listField(uintField)) });

export class LogTrimmer {
  /** The extra second allows for a timer that fires early. */
  static readonly pauseMs = minuteMs + 1_000;
  readonly #options: LogTrimmerOptions;
  readonly #stored: JobPosition<{ readonly revisions: readonly Revision[] }>;
  /** The newest revision of the stored list, and since when this process knows it. */
  #newest: { readonly revision: Revision | undefined; readonly sinceMs: number } | undefined;
  #isFirstRound = true;

  constructor(options: LogTrimmerOptions) {
    this.#options = options;
    this.#stored = new JobPosition({ kv: options.catalog.kv, clock: options.clock }, { job: 'trim', codec });
  }

  async round(signal: AbortSignal): Promise<void> {
    const { catalog, duties, retained = retainedRevisions } = this.#options;
    const status = await catalog.kv.status({ signal });
    const { space } = await catalog.status();
    const usedShare = space === undefined ? 0 : space.usedBytes / space.quotaBytes;
    // In the first round, the database may not have been asked yet.
    const isSpaceUnknown = space === undefined && catalog.hasQuota === true && !this.#isFirstRound;
    this.#isFirstRound = false;
    const isFull = catalog.isFull();
    // On one machine, nothing is committed while the process is down, so a restart needs no long log.
    const keepsHour = duties.node !== undefined && !isFull && !isSpaceUnknown && usedShare < maxShareOfQuota;
    const maxShare = usedShare < nearlyFullShare ? maxLog.shareOfQuota : maxLog.shareWhenNearlyFull;
    const maxBytes = Math.min(maxLog.bytes, maxShare * (space?.quotaBytes ?? Number.POSITIVE_INFINITY));
    const hourAgo = keepsHour ? this.#revisionAnHourAgo({ signal }) : undefined;
    // The limits in bytes must apply even if the list cannot be read or written, so that failure is reported last.
    const keepAfter = await hourAgo?.catch(() => 0);
    await trimChanges(catalog.kv, isFull ? retained.whenFull : retained.atLeast, {
      signal,
      keepAfter,
      dropIdleUpTo: catalog.hasQuota === true ? startWithin(maxIdleEtcdLogBytes, status) : undefined,
      dropUpTo: startWithin(maxBytes, status),
      isSpaceNeeded: isFull || isSpaceUnknown || usedShare >= tightShareOfQuota,
    });
    await hourAgo;
  }

  /** Extends the list if that is due. Returns 0 while the list covers less than an hour. */
  async #revisionAnHourAgo(call: CallOptions): Promise<Revision> {
    const { catalog, clock } = this.#options;
    let revisions = await this.#readRevisions(call);
    if (this.#newest === undefined || this.#newest.revision !== revisions.at(-1))
      this.#newest = { revision: revisions.at(-1), sinceMs: clock.monotonicMs() };
    if (clock.monotonicMs() - this.#newest.sinceMs >= minuteMs) {
      const { revision } = await catalog.kv.status(call);
      revisions = [...revisions.slice(-retainedMinutes), revision];
      await this.#stored.save({ revisions }, call);
      this.#newest = { revision, sinceMs: clock.monotonicMs() };
    }
    return revisions.at(-1 - retainedMinutes) ?? 0;
  }

  /** A damaged list is started anew. */
  async #readRevisions(call: CallOptions): Promise<readonly Revision[]> {
    try {
      return (await this.#stored.read(call))?.revisions ?? [];
    } catch (error) {
      if (isCopysetError(error, 'format.damaged', 'catalog.damaged')) return [];
      throw error;
    }
  }
}

/** Returns where a log of this size would begin. Revisions differ in size, so the next rounds may have to trim more. */
function startWithin(maxBytes: number, { revision, trimmedTo, logBytes }: KvStatus): Revision | undefined {
  const revisions = revision - trimmedTo;
  const bytes = logBytes ?? revisions * usualRevisionBytes;
  return bytes <= maxBytes ? undefined : revision - Math.floor((revisions * maxBytes) / bytes);
}
