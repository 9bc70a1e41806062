/**
 * Makes sure that each file is fetched once, however many clients, threads and nodes ask for it.
 *
 * 1. All requests of a process for one file share one `Fetch`. It continues when they leave.
 * 2. The fetch takes a lock of the bucket, and then stores the file (store-file.ts).
 * 3. If another node has the lock, the fetch watches that node's parts instead, and reports them to its own requests.
 * 4. If the lock ends before the file is stored, the fetch takes over, and continues after the last stored byte.
 *
 * A single server takes no lock for a small file, which has no parts. Locks are granted and released one after the
 * other, with a commit each, and that would take longer than the fetch.
 */
import { type CallOptions, LinkedAbort } from '../../../base/async/abort.ts';
import { hex, utf8 } from '../../../base/bytes.ts';
import { deadline, settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import type { Fence } from '../../../store/object/app-lock-contract.ts';
import { hubError } from '../errors.ts';
import type { HubBucket } from '../hub-bucket.ts';
import type { MirrorContext } from './context.ts';
import type { Cause, MirroredFile, Progress } from './contract.ts';
import { FairSlots } from './fair-slots.ts';
import { noteMismatch } from './mismatches.ts';
import { findProgress, keyOf, minPartBytes, partBytesOf } from './parts.ts';
import type { Revisions } from './revisions.ts';
import { isStored, maxSmallBytes, storeFile } from './store-file.ts';

/** A takeover must be faster than the ten seconds after which a client gives up. */
const lockTtlMs = 6000;
const renewEveryMs = 1500;
const watchEveryMs = 200;
const maxLostLocks = 5;
/** A request hears from the fetch at least this often. */
const maxWaitMs = 2000;
/** A failure is repeated for this long, so that a client whose response was cut learns the reason when it resumes. */
const keptFailureMs = 2000;
/**
 * Clients may have received wrong bytes before a mismatch is found, and they repeat a range that has failed. The file
 * is refused until they have given up. mismatches.ts protects those that resume later.
 */
const refusedMs = 60_000;
/** No access key has this id. */
const accessKey = 'hub mirror';

class Fetch {
  state: Progress | 'waiting' | 'stored' = 'waiting';
  failure: { readonly error: unknown; readonly atMs: number } | undefined;
  #changed = Promise.withResolvers<void>();

  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  report(state: Fetch['state']): void {
    this.state = state;
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

type Task = MirroredFile & {
  readonly bucket: HubBucket;
  readonly fetch: Fetch;
  readonly lockName: string;
  readonly cause: Cause;
};

type Result = 'stored' | 'started' | 'held' | 'lost';

export class Fetches {
  readonly #context: MirrorContext;
  readonly #revisions: Revisions;
  readonly #running = new Map<string, Fetch>();
  /** The oldest failure comes first. */
  readonly #failed = new Map<string, Fetch>();
  /** A slot holds one part in memory. Small files have their own slots, so that they do not wait for large ones. */
  readonly #large = new FairSlots('fetches of large files', 16);
  readonly #small = new FairSlots('fetches of small files', 16);

  constructor(context: MirrorContext, revisions: Revisions) {
    this.#revisions = revisions;
    this.#context = context;
  }

  /** The number of files that this process fetches or waits for. */
  get running(): number {
    return this.#running.size;
  }

  async follow(request: MirroredFile & { readonly knownBytes: number }, cause: Cause, { signal }: CallOptions) {
    const { clock } = this.#context;
    for (const [key, { failure }] of this.#failed) {
      if (clock.monotonicMs() - (failure?.atMs ?? 0) < keptFailureMs) break;
      this.#failed.delete(key);
    }
    const key = keyOf(request);
    const fetch = this.#failed.get(key) ?? this.#running.get(key) ?? this.#start(request, cause);
    const bytes = typeof fetch.state === 'string' ? 0 : fetch.state.bytes;
    if (fetch.failure === undefined && bytes === request.knownBytes)
      await settlesWithin(fetch.changed, maxWaitMs, { clock, signal });
    if (fetch.failure !== undefined) throw fetch.failure.error;
    return fetch.state;
  }

  #start(file: MirroredFile, cause: Cause): Fetch {
    const { run, clock } = this.#context;
    const [key, fetch] = [keyOf(file), new Fetch()];
    const lockName = `hub-mirror/${hex(sha256(utf8(key)))}`;
    this.#running.set(key, fetch);
    const end = (state: Fetch['state']) => {
      this.#running.delete(key);
      fetch.report(state);
    };
    run(cause, key, (bucket) => this.#obtain({ ...file, bucket, fetch, lockName, cause })).then(
      () => end('stored'),
      (error: unknown) => {
        fetch.failure = { error, atMs: clock.monotonicMs() };
        this.#failed.set(key, fetch);
        end('waiting');
      },
    );
    return fetch;
  }

  async #obtain(task: Task): Promise<void> {
    const { bucket, fetch, file, lockName, cause } = task;
    const { store, name, options } = bucket;
    if (this.#context.isSingleServer && file.size <= maxSmallBytes) {
      const storing = { ...task, ...this.#hooksOf(task), fence: undefined, isHeadStart: false };
      return await this.#small.use(cause, () => storeFile(this.#context, bucket, storing), options);
    }
    for (let lostLocks = 0; !(await isStored(bucket, task));) {
      const locks = await store.listLocks(name, { prefix: lockName, after: '', limit: 2 }, options);
      if (locks.some((lock) => lock.name !== lockName)) {
        const problem = `The upstream has sent ${file.path} with a wrong hash`;
        throw hubError('UpstreamFailed', `${problem}. Delete what you have of this file, and try again in a minute`);
      }
      const result = locks.length > 0 ? 'held' : await this.#leadWithPermit(task);
      if (result === 'stored') return;
      if (result === 'lost' && ++lostLocks === maxLostLocks)
        throw new CopysetError('busy', `The mirror has lost its lock for ${file.path} ${maxLostLocks} times`);
      const known = typeof fetch.state === 'string' ? undefined : fetch.state;
      const progress = await findProgress(bucket, task, known);
      if (progress !== undefined && progress.bytes !== known?.bytes) fetch.report(progress);
      await this.#context.clock.sleep(watchEveryMs, options);
    }
  }

  /**
   * A large file may wait minutes for a slot, but its clients give up after ten seconds of silence. So it first gets a
   * head start of a few KiB, which follow-fetch.ts sends to them byte by byte.
   */
  #leadWithPermit(task: Task): Promise<Result> {
    const { bucket, fetch, file, cause } = task;
    if (file.size <= maxSmallBytes) return this.#small.use(cause, () => this.#lead(task, false), bucket.options);
    const need = { ...cause, slots: Math.ceil(partBytesOf(file) / minPartBytes) };
    if (fetch.state === 'waiting' && this.#large.wouldWait(need))
      return this.#small.use(cause, () => this.#lead(task, true), bucket.options);
    return this.#large.use(need, () => this.#lead(task, false), bucket.options);
  }

  /** Stores the file, unless another node holds its lock or this one loses it. */
  async #lead(task: Task, isHeadStart: boolean): Promise<Result> {
    const { bucket, lockName } = task;
    const fence = await this.#lock(bucket, lockName, lockTtlMs);
    if (fence === undefined) return 'held';
    using held = new LinkedAbort(bucket.options.signal);
    const renewing = this.#renew(bucket, fence, held);
    const storing = { ...task, ...this.#hooksOf(task), fence, isHeadStart };
    try {
      await storeFile(this.#context, bucket.withSignal(held.signal), storing);
      return isHeadStart ? 'started' : 'stored';
    } catch (error) {
      if (isCopysetError(held.signal.reason ?? error, 'precondition_failed')) return 'lost';
      throw error;
    } finally {
      held.abort(undefined);
      await renewing;
      using limit = deadline(this.#context.clock, renewEveryMs, 'releasing a lock');
      // If this fails, the lock expires.
      await bucket.store.releaseLock({ ...fence, bucket: bucket.name }, { signal: limit.signal }).catch(throwIfBug);
    }
  }

  #hooksOf(task: Task) {
    const { bucket, fetch, lockName, cause } = task;
    return {
      confirmPlace: () => this.#revisions.confirmPlace(bucket, task, cause),
      onProgress: (progress: Progress) => fetch.report(progress),
      onMismatch: async () => {
        await this.#lock(bucket, `${lockName}/refused`, refusedMs);
        await noteMismatch(bucket, task).catch(throwIfBug);
      },
    };
  }

  async #lock({ store, name: bucket, options }: HubBucket, name: string, ttlMs: number): Promise<Fence | undefined> {
    try {
      const { holder } = this.#context;
      const { token } = await store.acquireLock({ bucket, name, ttlMs, holder }, { accessKey, signal: options.signal });
      return { name, token };
    } catch (error) {
      if (isCopysetError(error, 'conflict')) return undefined;
      throw error;
    }
  }

  /** Renews the lock until `held` aborts, and aborts it if the lock is lost. Never rejects. */
  async #renew({ store, name }: HubBucket, fence: Fence, held: LinkedAbort): Promise<void> {
    const { signal } = held;
    while (!signal.aborted) {
      try {
        await this.#context.clock.sleep(renewEveryMs, { signal });
        await store.renewLock({ ...fence, bucket: name }, { signal });
      } catch (error) {
        // Other failures may pass. The fence protects the file in the meantime.
        if (isCopysetError(error, 'precondition_failed', 'site.not_home', 'not_found', 'bug')) held.abort(error);
      }
    }
  }
}
