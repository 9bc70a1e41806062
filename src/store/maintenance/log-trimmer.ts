/**
 * Decides how much of the change log is kept. A node that restarts reads the log to check only what has changed
 * meanwhile, and in a large site heartbeats alone use 100,000 revisions in about a minute. So a site keeps the last
 * hour. A limit in bytes overrides that hour and all cursors.
 *
 * Revisions have no dates, and a wall clock can jump. Each node therefore notes the revision in every round, with its
 * monotonic clock, so that it knows the revision of an hour ago if it is the coordinator. In its first hour, it
 * estimates that revision from the rate of commits since its start.
 */
import { present } from '../../base/assert.ts';
import type { Clock } from '../../base/clock.ts';
import { GiB, MiB } from '../../base/units.ts';
import { trimChanges } from '../catalog/cursors.ts';
import type { KvStatus, Revision } from '../kv/kv.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { Duties } from './duties.ts';

export type LogTrimmerOptions = {
  readonly catalog: Pick<OpenCatalog, 'kv' | 'status' | 'isFull' | 'hasQuota'>;
  readonly clock: Clock;
  readonly duties: Pick<Duties, 'node' | 'isCoordinator'>;
  readonly retained?: typeof retainedRevisions;
};

const retainedMs = 3_600_000;
/** A shorter time says too little about the rate of commits. */
const minObservedMs = 300_000;
/** The log also retains any older revisions that a reader still needs. */
const retainedRevisions = {
  atLeast: 100_000,
  whenFull: 1_000,
  /** This applies in the first minutes after a start. Without it, nodes that keep restarting would never trim. */
  afterStart: 10_000_000,
};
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

export class LogTrimmer {
  static readonly pauseMs = 60_000;
  readonly #options: LogTrimmerOptions;
  /** Oldest first. Only the first one can be older than an hour. */
  #noted: { readonly revision: Revision; readonly atMs: number }[] = [];

  constructor(options: LogTrimmerOptions) {
    this.#options = options;
  }

  async round(signal: AbortSignal): Promise<void> {
    const { catalog, duties, retained = retainedRevisions } = this.#options;
    const status = await catalog.kv.status({ signal });
    const hourAgo = this.#revisionAnHourAgo(status.revision) ?? status.revision - retained.afterStart;
    if (!duties.isCoordinator()) return;
    const { space } = await catalog.status();
    const usedShare = space === undefined ? 0 : space.usedBytes / space.quotaBytes;
    // In the first round, the database may not have been asked yet.
    const isSpaceUnknown = space === undefined && catalog.hasQuota === true && this.#noted.length > 1;
    const isFull = catalog.isFull();
    // On one machine, nothing is committed while the process is down, so a restart needs no long log.
    const keepsHour = duties.node !== undefined && !isFull && !isSpaceUnknown && usedShare < maxShareOfQuota;
    const maxShare = usedShare < nearlyFullShare ? maxLog.shareOfQuota : maxLog.shareWhenNearlyFull;
    const maxBytes = Math.min(maxLog.bytes, maxShare * (space?.quotaBytes ?? Number.POSITIVE_INFINITY));
    await trimChanges(catalog.kv, isFull ? retained.whenFull : retained.atLeast, {
      signal,
      keepAfter: keepsHour ? hourAgo : undefined,
      dropIdleUpTo: catalog.hasQuota === true ? startWithin(maxIdleEtcdLogBytes, status) : undefined,
      dropUpTo: startWithin(maxBytes, status),
      isSpaceNeeded: isFull || isSpaceUnknown || usedShare >= tightShareOfQuota,
    });
  }

  /** Notes the current revision. Returns undefined in the first minutes. */
  #revisionAnHourAgo(revision: Revision): Revision | undefined {
    const { clock } = this.#options;
    // The time is taken after the read, so that a slow read cannot make the revision seem older than it is.
    const nowMs = clock.monotonicMs();
    const oldAt = this.#noted.findLastIndex(({ atMs }) => nowMs - atMs >= retainedMs);
    this.#noted = [...this.#noted.slice(Math.max(0, oldAt)), { revision, atMs: nowMs }];
    const oldest = present(this.#noted[0], 'a noted revision');
    const observedMs = nowMs - oldest.atMs;
    if (observedMs < minObservedMs) return undefined;
    if (observedMs >= retainedMs) return oldest.revision;
    return revision - Math.ceil(((revision - oldest.revision) * retainedMs) / observedMs);
  }
}

/** Returns where a log of this size would begin. Revisions differ in size, so the next rounds may have to trim more. */
function startWithin(maxBytes: number, { revision, trimmedTo, logBytes }: KvStatus): Revision | undefined {
  const revisions = revision - trimmedTo;
  const bytes = logBytes ?? revisions * usualRevisionBytes;
  return bytes <= maxBytes ? undefined : revision - Math.floor((revisions * maxBytes) / bytes);
}
