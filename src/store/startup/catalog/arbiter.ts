/**
 * The connection to the arbiter: an etcd or PostgreSQL in a third place, which decides automatic failovers between
 * sites (docs/design/failover.md). All nodes of all sites use it at the same time. Unlike the catalog, it may be
 * down at any time, including at the start, so this file connects on demand and never makes the server wait.
 */

import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { type Clock, deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import type { BackgroundJob, JobRunner, Round } from '../../../base/jobs/runner.ts';
import type { ArbiterStatus } from '../../../contracts/admin/replication-status.ts';
import { isUncheckedError } from '../../kv/checksum.ts';
import type { Commit, CommitResult, Entry, Kv, Revision } from '../../kv/kv.ts';
import { convertArbiter } from '../../migrations/unchecked/database.ts';
import { openCatalogAt, openUncheckedAt, withoutSecrets } from './catalog-url.ts';

export type ArbiterOptions = {
  readonly url: string;
  readonly clock: Clock;
  readonly runner: JobRunner;
  /** The time between two checks of the connection. */
  readonly checkMs?: number;
  /** The history of heartbeats is kept for this long at least, and for twice as long at most. */
  readonly keepHistoryMs?: number;
};

const defaultCheckMs = 5_000;
/**
 * Copyset never reads the arbiter's history. It keeps some anyway, because trimming compacts all of etcd, and other
 * programs may need their recent changes.
 */
const defaultKeepHistoryMs = 30 * 60_000;
const maxClosingMs = 1_000;

/** `onConverting` is called before the layout of an earlier release is converted, which takes ten seconds. */
type Opening = CallOptions & { readonly onConverting?: () => void };

/** Opens the arbiter's keys. They are apart from those of a catalog, even if that has the same URL. */
export function openArbiterAt(url: string, { onConverting, ...call }: Opening = {}): Promise<Kv> {
  return openCatalogAt(url, 'arbiter').catch(async (error: unknown) => {
    if (!isUncheckedError(error)) throw error;
    onConverting?.();
    await using unchecked = await openUncheckedAt(url, 'arbiter');
    await convertArbiter(unchecked, systemClock, call);
    return await openCatalogAt(url, 'arbiter');
  });
}

export class Arbiter implements Pick<Kv, 'get' | 'commit'> {
  readonly #options: ArbiterOptions;
  readonly #job: BackgroundJob;
  #opening: Promise<Kv> | undefined;
  readonly #closed = new AbortController();
  #failure: string | undefined;
  /** The revision to which the next trim goes, and the time at which it was the newest. */
  #trimPoint: { readonly revision: Revision; readonly atMs: number } | undefined;

  constructor(options: ArbiterOptions) {
    this.#options = options;
    const { runner, checkMs = defaultCheckMs } = options;
    const round: Round = (call) => this.#check(call);
    this.#job = runner.every(
      'arbiter',
      { on: 'every-node', withOldCatalog: 'run', pauseMs: checkMs, isUrgent: true, hasOwnIssue: true },
      round,
    );
  }

  /** Returns the result of the last check. */
  status(): ArbiterStatus {
    return { url: withoutSecrets(this.#options.url), failure: this.#failure };
  }

  async get(key: Uint8Array, options: CallOptions = {}): Promise<Entry | undefined> {
    return (await this.#connected(options)).get(key, options);
  }

  async commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    return (await this.#connected(options)).commit(commit, options);
  }

  /** Does not wait long for an arbiter that hangs. */
  async close(): Promise<void> {
    this.#closed.abort(new CopysetError('closed', 'the arbiter was closed'));
    await this.#job.stop();
    using limit = deadline(this.#options.clock, maxClosingMs, 'closing the arbiter');
    const closing = this.#opening?.then((kv) => kv.close()) ?? Promise.resolve();
    await raceAbort(closing, limit.signal).catch(throwIfBug);
  }

  /** All callers wait for the same attempt. Once one has succeeded, the driver reconnects by itself. */
  #connected({ signal }: CallOptions): Promise<Kv> {
    if (this.#closed.signal.aborted) return Promise.reject(this.#closed.signal.reason);
    const onConverting = () => {
      this.#failure ??= 'it has the format of an earlier release, and is being migrated';
    };
    this.#opening ??= openArbiterAt(this.#options.url, { signal: this.#closed.signal, onConverting }).catch(
      (cause: unknown) => {
        this.#opening = undefined;
        // A certificate file that cannot be read is no bug either.
        throw new CopysetError('kv.unreachable', toCopysetError(cause).message, { cause });
      },
    );
    return raceAbort(this.#opening, signal);
  }

  async #check(call: CallOptions): Promise<void> {
    const { clock, keepHistoryMs = defaultKeepHistoryMs } = this.#options;
    const revision = await this.#readRevision(call);
    const [trimPoint, nowMs] = [this.#trimPoint, clock.monotonicMs()];
    if (trimPoint !== undefined && nowMs - trimPoint.atMs < keepHistoryMs) return;
    this.#trimPoint = { revision, atMs: nowMs };
    // The revision is lower than the trim point if the arbiter was rebuilt.
    if (trimPoint !== undefined && trimPoint.revision <= revision)
      await (await this.#connected(call)).trim(trimPoint.revision, call);
  }

  async #readRevision(call: CallOptions): Promise<Revision> {
    try {
      const { revision } = await (await this.#connected(call)).status(call);
      this.#failure = undefined;
      return revision;
    } catch (error) {
      this.#failure = toCopysetError(error).message;
      throw error;
    }
  }
}
