/** Appends the revisions of the catalog to one log, and lets commits wait until the log has theirs. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { shareNextCall } from '../../../base/async/shared-call.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { isRestored } from '../../../store/catalog/history.ts';
import { bytesOfChange } from '../../../store/kv/change-codec.ts';
import { type Change, type Kv, type Revision, withCommit } from '../../../store/kv/kv.ts';
import type { LogFile } from './log-file.ts';

/** Passes every revision after `after` to `onChange`, in order, until it fails or is aborted. */
export type Follow = (after: Revision, onChange: (change: Change) => Promise<void>, call: CallOptions) => Promise<void>;

type WriterOptions = {
  readonly file: LogFile;
  readonly follow: Follow;
  /** The revision of the snapshot that the log follows. */
  readonly after: Revision;
  readonly clock: Clock;
};

/** A log that makes no progress for this long counts as failed, so that a disk that hangs does not stop the site. */
export const maxStallMs = 10_000;
const maxPendingBytes = 4 * MiB;

export class LogWriter {
  /** Whether the log has every commit that this node has acknowledged. Only then do its frames get a date. */
  isComplete = false;
  readonly #options: WriterOptions;
  readonly #ended = new AbortController();
  readonly #flush = shareNextCall(() => this.#writePending());
  #pending: Change[] = [];
  #pendingBytes = 0;
  #received: Revision;
  #durable: Revision;
  #awaited: Revision = 0;
  #advanced = Promise.withResolvers<void>();

  /** Starts to follow the catalog. The writer closes the file when it ends. */
  constructor(options: WriterOptions) {
    const { follow, after } = options;
    this.#options = options;
    this.#received = after;
    this.#durable = after;
    follow(after, (change) => this.#receive(change), this.#ended).catch((error: unknown) => this.#end(error));
  }

  /** Why the writer has ended, if it has. It never continues, because a failed sync cannot be repeated. */
  get failure(): CopysetError | undefined {
    const { aborted, reason } = this.#ended.signal;
    return aborted ? reason : undefined;
  }

  /** Resolves when the log has this revision, or when the writer has ended. */
  async reach(revision: Revision): Promise<void> {
    const { clock } = this.#options;
    this.#awaited = Math.max(this.#awaited, revision);
    while (this.#durable < revision && this.failure === undefined)
      if (!(await settlesWithin(this.#advanced.promise, maxStallMs, { clock })))
        this.#end(new CopysetError('timeout', `the log of the catalog made no progress for ${maxStallMs} ms`));
  }

  /** The commits that wait still get into the log. */
  async stop(): Promise<void> {
    await this.reach(this.#awaited);
    this.#end(new CopysetError('closed', 'the log of the catalog was closed'));
  }

  async #receive({ revision, puts, deletes }: Change): Promise<void> {
    const change = { revision, puts: puts.filter(isRestored), deletes: deletes.filter((key) => isRestored({ key })) };
    if (change.puts.length + change.deletes.length > 0) this.#pending.push(change);
    this.#pendingBytes += bytesOfChange(change);
    this.#received = revision;
    const flushed = this.#flush({});
    if (this.#pendingBytes > maxPendingBytes) await flushed;
  }

  async #writePending(): Promise<void> {
    const { file, clock } = this.#options;
    const [changes, revision] = [this.#pending, this.#received];
    this.#pending = [];
    this.#pendingBytes = 0;
    if (this.failure !== undefined) return;
    try {
      const atMs = this.isComplete ? Math.floor(clock.wallMs()) : 0;
      if (changes.length > 0) await file.append({ atMs, changes }, this.#ended);
      this.#durable = revision;
      this.#advanced.resolve();
      this.#advanced = Promise.withResolvers();
    } catch (error) {
      this.#end(error);
    }
  }

  #end(reason: unknown): void {
    if (this.failure !== undefined) return;
    this.isComplete = false;
    this.#ended.abort(toCopysetError(reason));
    this.#advanced.resolve();
    // A disk that hangs never closes the file, and all that was acknowledged has been synced.
    void this.#options.file.close().catch(() => undefined);
  }
}

/** The log for which the commits of a node wait. It exists before the store, which needs the guarded catalog. */
export class LogGate {
  writer: LogWriter | undefined;

  /** Returns a view whose commits resolve only when the log has them. Leases and cursors are in no log. */
  guard(kv: Kv): Kv {
    return withCommit(kv, async (commit, options) => {
      const result = await kv.commit(commit, options);
      const { writer } = this;
      if (writer === undefined || !result.committed) return result;
      if (commit.put?.some(isRestored) || commit.delete?.some((key) => isRestored({ key })))
        await raceAbort(writer.reach(result.revision), options?.signal);
      return result;
    });
  }
}
