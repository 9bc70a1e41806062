/**
 * Group commit: commits that arrive while a batch is running make up the next batch, which needs only one sync. The
 * queue limits the number and the bytes of waiting commits, and every commit gets its own result. The commits of one
 * team keep their order, and teams share the queue and each batch. The urgent work of a team counts as another team.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import type { Gather } from '../../base/async/gather.ts';
import { CopysetError } from '../../base/errors.ts';
import { currentTeam, isUrgentWork, runForTeam, serverTeam } from '../../base/teams/current-team.ts';
import type { Commit, CommitResult } from './kv.ts';

export type CommitQueueLimits = {
  /** The next two limits are those of a team that is alone. All teams together can queue at most twice as much. */
  readonly maxQueuedCommits: number;
  readonly maxQueuedBytes: number;
  readonly maxBatchCommits: number;
  readonly maxBatchBytes: number;
};

export type CommitQueueOptions = {
  readonly limits: CommitQueueLimits;
  /** Executes a batch: resolves with one result or failure per commit, or rejects for all of them. */
  readonly run: (commits: readonly Commit[]) => Promise<readonly (CommitResult | CopysetError)[]>;
  /**
   * Called at the start of each batch. It returns a function that decides whether a commit can join the batch, and that
   * must accept the first commit. Rejected commits wait for the next batch. By default, all commits can join.
   */
  readonly newBatch?: () => (commit: Commit) => boolean;
  /** Awaited before each batch, so that callers whose commits were just answered can join it. */
  readonly gather?: Gather | undefined;
};

type QueuedCommit = {
  readonly commit: Commit;
  readonly team: string;
  readonly bytes: number;
  readonly signal: AbortSignal | undefined;
  readonly settled: PromiseWithResolvers<CommitResult>;
};

/** A batch ends with the commit that reaches this many puts and deletes, because it holds a thread or a lock. */
export const maxBatchWrites = 1024;

export class CommitQueue {
  readonly #options: CommitQueueOptions;
  #queue: QueuedCommit[] = [];
  #queuedBytes = 0;
  #draining: Promise<void> | undefined;

  constructor(options: CommitQueueOptions) {
    this.#options = options;
  }

  async submit(commit: Commit, { signal }: CallOptions = {}): Promise<CommitResult> {
    throwIfAborted(signal);
    const bytes = commitBytes(commit);
    const team = isUrgentWork() ? `urgent:${currentTeam()}` : currentTeam();
    this.#refuseOverflow(team, bytes);
    const queued: QueuedCommit = { commit, team, bytes, signal, settled: Promise.withResolvers<CommitResult>() };
    this.#queue.push(queued);
    this.#queuedBytes += bytes;
    this.#draining ??= runForTeam(serverTeam, () => this.#drain());
    return await raceAbort(queued.settled.promise, signal);
  }

  /** Resolves when no commit is waiting or running. */
  async idle(): Promise<void> {
    await this.#draining;
  }

  /** A team may hold as much as remains free, so it cannot fill the queue for others. */
  #refuseOverflow(team: string, bytes: number): void {
    const { maxQueuedCommits, maxQueuedBytes } = this.#options.limits;
    if (this.#queue.length < maxQueuedCommits && this.#queuedBytes + bytes <= maxQueuedBytes) return;
    const own = this.#queue.filter((queued) => queued.team === team);
    const isFull =
      own.length >= 2 * maxQueuedCommits - this.#queue.length ||
      bytesOf(own) + bytes > 2 * maxQueuedBytes - this.#queuedBytes - bytes;
    if (isFull) throw new CopysetError('busy', `${this.#queue.length} commits are already waiting for the catalog`);
  }

  async #drain(): Promise<void> {
    while (this.#queue.length > 0) {
      await this.#options.gather?.(() => this.#queue.length);
      await this.#runBatch(this.#take());
    }
    this.#draining = undefined;
  }

  /** Takes the next batch and drops commits that were aborted while they waited. */
  #take(): QueuedCommit[] {
    const { maxBatchCommits, maxBatchBytes } = this.#options.limits;
    const joins = this.#options.newBatch?.() ?? (() => true);
    const [batch, left]: [QueuedCommit[], QueuedCommit[]] = [[], []];
    let [bytes, writes, isFull] = [0, 0, false];
    for (const queued of this.#inFairOrder()) {
      if (queued.signal?.aborted) continue;
      isFull ||= batch.length > 0 && (batch.length >= maxBatchCommits || bytes + queued.bytes > maxBatchBytes);
      const isTaken = !isFull && joins(queued.commit);
      (isTaken ? batch : left).push(queued);
      if (!isTaken) continue;
      bytes += queued.bytes;
      writes += writesOf(queued.commit);
      isFull = writes >= maxBatchWrites;
    }
    this.#queue = left;
    this.#queuedBytes = bytesOf(left);
    return batch;
  }

  /** Sorts the commits by how much of a batch the earlier commits of their team would fill. */
  #inFairOrder(): readonly QueuedCommit[] {
    if (this.#queue.every(({ team }) => team === this.#queue[0]?.team)) return this.#queue;
    const { maxBatchCommits, maxBatchBytes } = this.#options.limits;
    const filled = new Map<string, number>();
    const ranked = this.#queue.map((queued) => {
      const { team, bytes, commit } = queued;
      const rank = filled.get(team) ?? 0;
      filled.set(team, rank + Math.max(1 / maxBatchCommits, bytes / maxBatchBytes, writesOf(commit) / maxBatchWrites));
      return { queued, rank };
    });
    return ranked.sort((one, other) => one.rank - other.rank).map(({ queued }) => queued);
  }

  async #runBatch(batch: readonly QueuedCommit[]): Promise<void> {
    if (batch.length === 0) return;
    try {
      const results = await this.#options.run(batch.map(({ commit }) => commit));
      for (const [index, { settled }] of batch.entries()) {
        const result = results[index] as CommitResult | CopysetError;
        if (result instanceof CopysetError) settled.reject(result);
        else settled.resolve(result);
      }
    } catch (error) {
      for (const { settled } of batch) settled.reject(error);
    }
  }
}

function bytesOf(commits: readonly QueuedCommit[]): number {
  return commits.reduce((sum, { bytes }) => sum + bytes, 0);
}

function writesOf(commit: Commit): number {
  return (commit.put?.length ?? 0) + (commit.delete?.length ?? 0);
}

function commitBytes({ expect = [], put = [], delete: deletes = [] }: Commit): number {
  let bytes = 0;
  for (const each of expect) if (each.kind === 'value') bytes += each.key.byteLength + each.value.byteLength;
  for (const { key, value } of put) bytes += key.byteLength + value.byteLength;
  for (const key of deletes) bytes += key.byteLength;
  return bytes;
}
