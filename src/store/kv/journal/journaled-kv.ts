/**
 * A store with a replicated log. The replicas of the log are called journals, and the local database that serves reads
 * is called the inner store. Commits are processed in batches:
 *
 * 1. The inner store evaluates the batch, but does not show it to readers yet (staging.ts).
 * 2. The batch is appended to all journals. It is committed when a write quorum of them has synced it.
 * 3. The inner store makes the batch visible, and the commits are acknowledged.
 *
 * The inner store need not be durable, because it can be rebuilt from the journals. docs/formats/journal.md describes
 * the files and the recovery.
 */

import { assert } from '../../../base/assert.ts';
import { anySignal, type CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { becauseOf } from '../../../base/error-subcodes.ts';
import { CopysetError, type ErrorCode, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { VolumeId } from '../../../contracts/storage/ids.ts';
import { CommitQueue } from '../commit-queue.ts';
import type {
  Change,
  Commit,
  CommitResult,
  Entry,
  Kv,
  KvLimits,
  KvStatus,
  RangeQuery,
  RangeResult,
  Revision,
} from '../kv.ts';
import { checkCommit, isAcceptedWhenFull } from '../limits.ts';
import type { StagedBatch, StagingKv } from '../staging.ts';
import type { Verification, VerifyOptions } from '../verification.ts';
import { changeSet } from './change-set.ts';
import type { JournalPlace } from './files.ts';
import type { JournalService } from './group.ts';
import { JournalGroup, type JournalStatus, statusOf } from './group.ts';
import { type JournalVerification, verifyPlaces } from './inspect.ts';
import { maintain } from './maintain.ts';
import type { Member } from './member.ts';
import { defaultJournalLimits, type JournalContext, type JournaledKvOptions } from './options.ts';
import { diskWithTimeouts } from './read-disk.ts';
import { recover } from './recover.ts';
import { type JournalScrub, type ScrubOptions, scrubJournals } from './scrub.ts';

/**
 * Recovers from the journals and starts a new term. Rejects with `journal.missing` or `journal.damaged` if starting
 * could lose acknowledged commits. The details of that error list the `needed` journals and their `paths`. After a
 * rejection, this function can be called again with the same inner store.
 */
export async function openJournaledKv(options: JournaledKvOptions): Promise<JournaledKv> {
  const { journals, waitFor, ...rest } = options;
  if (journals.length === 0) throw new CopysetError('request.invalid', 'a journaled store needs at least one journal');
  const stop = new AbortController();
  const limits = { ...defaultJournalLimits, ...options.limits };
  const context: JournalContext = { ...rest, limits, stopping: stop.signal };
  const group = new JournalGroup(context);
  try {
    await recoverWhenPossible(context, group, { journals, waitFor });
    await group.untilOpened(lastJournalsMs);
    return new JournaledKv({ context, group, stop }, journals);
  } catch (error) {
    await group.close();
    throw error;
  }
}

/** A start needs only a quorum. It waits this long for the other journals, so that healthy ones are not reported. */
const lastJournalsMs = 1_000;
const maxAttempts = 5;

/**
 * Runs the recovery and retries it after disk failures. If the recovery refuses to start, it is retried when `waitFor`
 * resolves.
 */
async function recoverWhenPossible(
  context: JournalContext,
  group: JournalGroup,
  { journals, waitFor }: { journals: readonly JournalPlace[]; waitFor: JournaledKvOptions['waitFor'] },
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      const skipping = { database: await context.inner.status(), readBytes: context.limits.startReadBytes };
      // The first attempt may have failed because of damage in a file that it had skipped.
      return await recover(context, group, journals, attempt === 1 ? skipping : undefined);
    } catch (error) {
      if (waitFor !== undefined && isCopysetError(error, 'journal.missing', 'journal.damaged')) await waitFor(error);
      else if (attempt >= maxAttempts || !isCopysetError(error, ...transientCodes)) throw error;
      else await context.clock.sleep(context.limits.retryMs);
    }
  }
}

/** Transient errors, after which the recovery is retried. */
const transientCodes: readonly ErrorCode[] = [
  'read_only',
  'timeout',
  'disk.full',
  'disk.io',
  'disk.not_found',
  'format.damaged',
  'kv.unreachable',
];

type Recovered = { readonly context: JournalContext; readonly group: JournalGroup; readonly stop: AbortController };

export class JournaledKv implements Kv {
  readonly limits: KvLimits;
  readonly #context: JournalContext;
  readonly #inner: StagingKv;
  readonly #group: JournalGroup;
  readonly #places = new Map<VolumeId, JournalPlace>();
  readonly #queue: CommitQueue;
  readonly #lock = new Semaphore('writes to the log', 1, Number.POSITIVE_INFINITY);
  readonly #changing = new Semaphore('changes of the set of journals', 1, 16);
  readonly #scrubbing = new Semaphore('scrubs of the journals', 1, 16);
  readonly #stop: AbortController;
  readonly #service: JournalService;
  readonly #maintaining = new Map<Member, Promise<void>>();
  readonly #openedAt: Revision;
  #failure: CopysetError | undefined;
  #recovering: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  /** Use `openJournaledKv` instead. The constructor requires a group with a new term and a recovered inner store. */
  constructor({ context, group, stop }: Recovered, places: readonly JournalPlace[]) {
    this.#stop = stop;
    this.limits = context.inner.limits;
    this.#context = { ...context, acceptLoss: undefined };
    this.#inner = context.inner;
    this.#group = group;
    this.#openedAt = group.position?.head.revision ?? 0;
    this.#addPlaces(places);
    const run = (commits: readonly Commit[]) => this.#exclusively(() => this.#runBatch(commits));
    this.#queue = new CommitQueue({ limits: context.limits, run, gather: context.gather });
    this.#service = {
      context: this.#context,
      group,
      exclusively: (work) => this.#exclusively(work),
      addPlaces: (more) => this.#addPlaces(more),
      keepPlaces: (only) => {
        this.#places.clear();
        this.#addPlaces(only);
      },
    };
    this.#maintainAll();
  }

  async get(key: Uint8Array, options?: CallOptions): Promise<Entry | undefined> {
    return await this.#open().get(key, options);
  }

  async range(query: RangeQuery, options?: CallOptions): Promise<RangeResult> {
    return await this.#open().range(query, options);
  }

  async changes(after: Revision, limit: number, options?: CallOptions): Promise<readonly Change[]> {
    return this.#open().changes(after, limit, options);
  }

  async trim(upTo: Revision, options?: CallOptions): Promise<void> {
    return this.#open().trim(upTo, options);
  }

  async status(options?: CallOptions): Promise<KvStatus> {
    return this.#open().status(options);
  }

  async verify(options?: VerifyOptions): Promise<Verification> {
    return this.#open().verify(options);
  }

  async confirmReads(since: Revision, options?: CallOptions): Promise<void> {
    if (since < this.#openedAt)
      throw new CopysetError('busy', `the catalog may have been rebuilt since revision ${since}; read it again`);
    return this.#open().confirmReads(since, options);
  }

  async commit(commit: Commit, options: CallOptions = {}): Promise<CommitResult> {
    this.#open();
    checkCommit(commit, this.limits);
    this.#refuseReadOnly();
    if (this.#isFull) this.#refuseGrowth(commit);
    return await this.#queue.submit(commit, options);
  }

  journalStatus(): JournalStatus {
    return statusOf(this.#group, { failure: this.#failure, isFull: this.#isFull });
  }

  /** Reads and checks all journals completely. */
  verifyJournals(options?: CallOptions): Promise<JournalVerification[]> {
    const { clock, limits, storeId } = this.#context;
    const places = [...this.#places.values()].map(({ id, disk }) => {
      return { id, disk: diskWithTimeouts(disk, clock, limits.syncTimeoutMs) };
    });
    return verifyPlaces(places, storeId, options);
  }

  /**
   * Reads and checks all active journals, one after the other. Damage is repaired in the background, see
   * `journalStatus`.
   */
  async scrubJournals({ signal, ...options }: ScrubOptions): Promise<JournalScrub[]> {
    this.#open();
    const either = anySignal(this.#stop.signal, signal);
    using _ = await this.#scrubbing.acquire(1, { signal: either });
    return await scrubJournals(this.#service, { ...options, signal: either });
  }

  /**
   * Changes the set of journals to `places`. New journals are filled first. Rejects without effect if a new journal
   * cannot be filled, and with `kv.unknown_outcome` if a write quorum is lost during the change.
   */
  async changeJournals(places: readonly JournalPlace[]): Promise<void> {
    this.#open();
    using _ = await this.#changing.acquire();
    try {
      await changeSet(this.#service, places);
    } finally {
      this.#maintainAll();
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#finish();
    return this.#closing;
  }

  async #finish(): Promise<void> {
    await this.#queue.idle();
    this.#stop.abort(new CopysetError('closed', 'the store was closed'));
    await this.#recovering;
    await this.#group.close();
    await this.#inner.close();
  }

  #addPlaces(places: readonly JournalPlace[]): void {
    for (const place of places) this.#places.set(place.id, place);
  }

  async #exclusively<T>(work: () => Promise<T>): Promise<T> {
    using _ = await this.#lock.acquire();
    this.#refuseReadOnly();
    try {
      return await work();
    } catch (error) {
      throw this.#group.inDoubt ? this.#lose(error) : error;
    }
  }

  async #runBatch(commits: readonly Commit[]): Promise<readonly CommitResult[]> {
    const staged = await this.#inner.stage(commits);
    if (staged.changes.length > 0) await this.#journal(staged);
    try {
      await staged.accept();
    } catch (error) {
      throw staged.changes.length === 0 ? error : this.#lose(error);
    }
    return staged.results;
  }

  /** Appends the batch to the journals. When this resolves, the batch is committed. */
  async #journal(staged: StagedBatch): Promise<void> {
    const newest = this.#group.position?.head.revision ?? 0;
    try {
      assert((staged.changes[0]?.revision ?? 0) > newest, 'a batch follows what is in the journals');
      await this.#group.append({ kind: 'batch', changes: staged.changes });
    } catch (error) {
      await staged.discard();
      throw error;
    }
  }

  /**
   * Makes the store read-only because the outcome of the last record is unknown, and starts the recovery that decides
   * it.
   */
  #lose(cause: unknown): CopysetError {
    this.#failure = readOnlyError(cause);
    this.#recovering ??= this.#recover();
    return new CopysetError('kv.unknown_outcome', 'too few journals confirmed the commit', { cause });
  }

  async #recover(): Promise<void> {
    const { clock, limits, stopping } = this.#context;
    let waitMs = limits.retryMs;
    while (!stopping.aborted && !(await this.#recoverOnce())) {
      await Promise.allSettled([clock.sleep(waitMs, { signal: stopping })]);
      waitMs = Math.min(2 * waitMs, 30 * limits.retryMs);
    }
  }

  async #recoverOnce(): Promise<boolean> {
    using _ = await this.#lock.acquire();
    try {
      await recover(this.#context, this.#group, [...this.#places.values()]);
    } catch (error) {
      this.#failure = readOnlyError(error);
      return false;
    }
    this.#failure = undefined;
    this.#recovering = undefined;
    this.#maintainAll();
    return true;
  }

  #maintainAll(): void {
    for (const member of this.#group.members.values()) {
      if (this.#maintaining.has(member)) continue;
      const maintaining = maintain(this.#service, member).finally(() => this.#maintaining.delete(member));
      this.#maintaining.set(member, maintaining);
    }
  }

  /** Returns the inner store. Throws if the journaled store is closed. */
  #open(): StagingKv {
    if (this.#closing !== undefined) throw new CopysetError('closed', 'the store was closed');
    return this.#inner;
  }

  #refuseReadOnly(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  get #isFull(): boolean {
    return this.#group.isFull || this.#inner.isFull;
  }

  /** Rejects commits that need more space, because the rest of a full disk is reserved for commits that free space. */
  #refuseGrowth(commit: Commit): void {
    if (isAcceptedWhenFull(commit, this.#context.limits.fullPutBytes)) return;
    throw new CopysetError('disk.full', 'The disks of the catalog are full: only deletes are accepted', {
      details: becauseOf('catalog.disk'),
    });
  }
}

function readOnlyError(cause: unknown): CopysetError {
  const error = toCopysetError(cause);
  const code = isCopysetError(error, 'disk.full') ? 'disk.full' : 'read_only';
  return new CopysetError(code, `The catalog is read-only: ${error.message}`, { cause });
}
