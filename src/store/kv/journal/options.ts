/** Options and limits of a journaled store, with their defaults. */

import type { Gather } from '../../../base/async/gather.ts';
import type { Clock } from '../../../base/clock.ts';
import type { CopysetError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';
import type { StoreId } from '../../../contracts/storage/ids.ts';
import type { CommitQueueLimits } from '../commit-queue.ts';
import type { StagingKv } from '../staging.ts';
import type { Remaining } from './core/recovery.ts';
import type { JournalPlace } from './files.ts';

/** The limits of the journals. They include the limits of a batch, which is written as one record with one sync. */
export type JournalLimits = CommitQueueLimits & {
  /** A journal with a larger backlog is dropped from the quorum and rebuilt later. */
  readonly maxBacklogBytes: number;
  /** During a recovery or a scrub, a journal counts as missing if one disk call takes longer than this. */
  readonly inspectTimeoutMs: number;
  /** The store stops waiting for a journal if one disk call or the sync of one record takes longer than this. */
  readonly syncTimeoutMs: number;
  /** The copying of a whole journal is given up after a period of this length without progress. */
  readonly copyTimeoutMs: number;
  /** Size at which a new log file is started. */
  readonly rotateBytes: number;
  /** A snapshot is written when the log reaches this size or the size of the last snapshot, whichever is larger. */
  readonly snapshotBytes: number;
  /** A snapshot is also written when there are more log files than this, because every start creates a new file. */
  readonly maxLogFiles: number;
  /** A start reads at least this much of the end of each log, and skips older files if it can. */
  readonly startReadBytes: number;
  /** The disk space that is reserved for each journal and freed when its disk is full. With 0, nothing is reserved. */
  readonly reserveBytes: number;
  /** While the disks are full, a commit with deletes can put up to this many bytes. */
  readonly fullPutBytes: number;
  /** The time between two rounds of maintenance of a journal. */
  readonly maintainIntervalMs: number;
  /** The delay before the first retry. It doubles with each retry, up to 30 times this value. */
  readonly retryMs: number;
};

export const defaultJournalLimits: JournalLimits = {
  maxQueuedCommits: 4096,
  maxQueuedBytes: 64 * MiB,
  maxBatchCommits: 256,
  maxBatchBytes: 4 * MiB,
  maxBacklogBytes: 64 * MiB,
  inspectTimeoutMs: 3_000,
  syncTimeoutMs: 10_000,
  copyTimeoutMs: 300_000,
  rotateBytes: 64 * MiB,
  snapshotBytes: 64 * MiB,
  maxLogFiles: 64,
  startReadBytes: 64 * MiB,
  reserveBytes: 4 * MiB,
  fullPutBytes: 4096,
  maintainIntervalMs: 1000,
  retryMs: 200,
};

export type RebuildProgress = { readonly doneBytes: number; readonly totalBytes: number };

export type JournaledKvOptions = {
  /**
   * The database that the journals protect. It is closed together with the journaled store. If the database was lost,
   * pass an empty store, which is then rebuilt from the journals.
   */
  readonly inner: StagingKv;
  /** All directories that may contain journals of this store. The first start creates a journal in each of them. */
  readonly journals: readonly JournalPlace[];
  readonly storeId: StoreId;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits?: Partial<JournalLimits>;
  /** Awaited before each batch, so that more commits can join the batch and fewer syncs are needed. */
  readonly gather?: Gather;
  /**
   * Called when the recovery refuses to start. If it resolves with true, the store continues with the remaining data
   * under a new incarnation, even if acknowledged commits are lost.
   */
  readonly acceptLoss?: ((remaining: Remaining) => Promise<boolean>) | undefined;
  /** Called when an error deactivates a working journal. Failed attempts to rebuild it are not reported. */
  readonly onFailure?: (journal: JournalPlace, error: CopysetError) => void;
  /** Called while a lost store is rebuilt. */
  readonly progress?: (progress: RebuildProgress) => void;
  /** Called when the recovery refuses to start. The recovery is retried if it resolves, and given up if it rejects. */
  readonly waitFor?: (refusal: CopysetError) => Promise<void>;
};

/** The options with all defaults filled in. */
export type JournalContext = Omit<JournaledKvOptions, 'limits' | 'journals' | 'waitFor'> & {
  readonly limits: JournalLimits;
  /** Aborts when the store is closed. */
  readonly stopping: AbortSignal;
};
