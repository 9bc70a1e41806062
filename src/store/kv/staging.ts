/**
 * Two-phase commits for embedded drivers. The journals (kv/journal) must store a batch after it has been evaluated and
 * before readers can see it. Engines with their own consensus do not need this.
 *
 * Guarantees
 * - Only one batch is staged at a time.
 * - Readers see nothing of a batch until it is accepted.
 * - A discarded batch leaves no trace, and its revisions are used again.
 * - `accept` need not be durable, because the journals are, and `apply` replays their changes.
 * - An `accept` that rejects with `disk.full` or `busy` has no effect. After any other failure, the store refuses all
 *   calls until it is opened again.
 * - Revisions have no gaps.
 */
import { assert } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import type { Evaluation } from './evaluate.ts';
import type { Change, Commit, CommitResult, Entry, Kv, KvStatus } from './kv.ts';

export type StagedBatch = {
  /** One result per commit, in order. Later commits of the batch see the effects of earlier ones. */
  readonly results: readonly CommitResult[];
  /** The commits that took effect, in order. */
  readonly changes: readonly Change[];
  accept(): Promise<void>;
  discard(): Promise<void>;
};

export type StagingKv = Kv & {
  /** True if the disk is nearly full. Callers must then stage only commits that free space. */
  readonly isFull: boolean;
  /** Evaluates the commits without making them visible. The caller must have checked them with `checkCommit`. */
  stage(commits: readonly Commit[], options?: CallOptions): Promise<StagedBatch>;
  /** Applies changes that follow `status().revision`. Skips those that are already there and rejects a gap. */
  apply(changes: readonly Change[], options?: CallOptions): Promise<void>;
  /** All entries with their revisions at one point in time, in key order, in batches. Does not block other calls. */
  snapshot(options?: CallOptions): Promise<KvSnapshot>;
  /**
   * Replaces the whole content, including the incarnation, with a snapshot. The change log restarts at the revision of
   * the snapshot. If this fails or the process crashes, the store is left at revision 0. During a restore, reads see an
   * empty store or reject with `busy`.
   */
  restore(snapshot: KvSnapshot, options?: CallOptions): Promise<void>;
};

export type KvSnapshot = { readonly status: KvStatus; readonly batches: AsyncIterable<readonly Entry[]> };

type Endings = { readonly accept: () => Promise<void>; readonly discard: () => Promise<void> };

/** Makes sure that the batch is accepted or discarded exactly once. */
export function stagedBatch({ results, changes }: Evaluation, endings: Endings): StagedBatch {
  let ended = false;
  const end = async (how: () => Promise<void>) => {
    assert(!ended, 'a staged batch is accepted or discarded once');
    ended = true;
    return how();
  };
  return { results, changes, accept: () => end(endings.accept), discard: () => end(endings.discard) };
}

const batchEntries = 256;
export const batchBytes = 1024 * 1024;

/** Groups entries into batches of limited count and size. The entry that reaches a limit is the last of its batch. */
export function* entryBatches(entries: Iterable<Entry>): Generator<readonly Entry[]> {
  let batch: Entry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    batch.push(entry);
    bytes += entry.key.byteLength + entry.value.byteLength;
    if (batch.length < batchEntries && bytes < batchBytes) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
