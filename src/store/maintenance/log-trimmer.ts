/**
 * Decides how much of the change log is kept. A node that restarts reads the log to check only what has changed
 * meanwhile, and in a large site heartbeats alone use 100,000 revisions in about a minute. So a site keeps the last
 * hour.
 *
 * Revisions have no dates, and a wall clock can jump. Each node therefore notes the revision in every round, with its
 * monotonic clock, so that it knows the revision of an hour ago if it is the coordinator.
 */
import type { Clock } from '../../base/clock.ts';
import { trimChanges } from '../catalog/cursors.ts';
import type { Revision } from '../kv/kv.ts';
import type { OpenCatalog } from '../startup/catalog/open-catalog.ts';
import type { Duties } from './duties.ts';

export type LogTrimmerOptions = {
  readonly catalog: Pick<OpenCatalog, 'kv' | 'status' | 'isFull' | 'hasQuota'>;
  readonly clock: Clock;
  readonly duties: Pick<Duties, 'node' | 'isCoordinator'>;
  readonly retained?: typeof retainedRevisions;
};

const retainedMs = 3_600_000;
/** The log also retains any older revisions that a reader still needs. */
const retainedRevisions = {
  atLeast: 100_000,
  whenFull: 1_000,
  /** This applies in the first hour of a process. Without a limit, nodes that keep restarting would never trim. */
  afterStart: 10_000_000,
};
/** From this share of etcd's quota on, the hour is given up, so that the log never causes a warning about space. */
const maxShareOfQuota = 0.25;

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
    // On one machine, nothing is committed while the process is down, so a restart needs no long log.
    const hourAgo = duties.node === undefined ? undefined : await this.#revisionAnHourAgo(retained.afterStart, signal);
    if (!duties.isCoordinator()) return;
    if (catalog.isFull()) return trimChanges(catalog.kv, retained.whenFull, { signal });
    await trimChanges(catalog.kv, retained.atLeast, { signal, keepAfter: hourAgo });
  }

  /** Returns undefined if the catalog may have no space for the changes of an hour. */
  async #revisionAnHourAgo(keptAfterStart: number, signal: AbortSignal): Promise<Revision | undefined> {
    const { catalog, clock, duties } = this.#options;
    const { revision } = await catalog.kv.status({ signal });
    // The time is taken after the read, so that a slow read cannot make the revision seem older than it is.
    const nowMs = clock.monotonicMs();
    const oldAt = this.#noted.findLastIndex(({ atMs }) => nowMs - atMs >= retainedMs);
    const old = this.#noted[oldAt];
    this.#noted = [...this.#noted.slice(Math.max(0, oldAt)), { revision, atMs: nowMs }];
    const space = duties.isCoordinator() ? (await catalog.status()).space : undefined;
    if (space !== undefined && space.usedBytes >= maxShareOfQuota * space.quotaBytes) return undefined;
    // In the first round, the database may not have been asked yet.
    if (space === undefined && catalog.hasQuota === true && this.#noted.length > 1) return undefined;
    return old?.revision ?? revision - keptAfterStart;
  }
}
