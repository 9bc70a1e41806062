/**
 * Abort handling for all disk drivers, and a limit on the concurrent calls of a disk. Aborting a call does not stop its
 * file operation, so an aborted call counts against the limit until that operation has finished.
 */
import { abortedError, type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Disk, DiskFile } from './disk.ts';

/** Starts `work` unless the signal is already aborted, then settles with the work or the abort, whichever is first. */
export async function runAbortable<T>(work: () => Promise<T>, options?: CallOptions): Promise<T> {
  const signal = options?.signal;
  if (signal === undefined) return work();
  throwIfAborted(signal);
  return raceAbort(work(), signal);
}

/** Like `runAbortable`, but closes a file that opens after the abort. */
export async function openAbortable(work: () => Promise<DiskFile>, options?: CallOptions): Promise<DiskFile> {
  throwIfAborted(options?.signal);
  const opening = work();
  try {
    return await raceAbort(opening, options?.signal);
  } catch (error) {
    opening.then((file) => file.close()).catch(() => undefined); // the caller already has its error
    throw error;
  }
}

export type DiskLimits = {
  /** The maximum number of calls that run at the same time. */
  readonly maxInFlight: number;
  /** The maximum number of queued calls. Further calls fail with `busy`. Closing a file is never refused. */
  readonly maxWaiters: number;
};

/**
 * Limits the concurrent calls of `disk`. Node.js runs file operations on a few threads that all disks share, so without
 * a limit one hung device would block every disk.
 */
export function limitDisk(disk: Disk, limits: DiskLimits): LimitedDisk {
  const permits = new Semaphore(disk.root, limits.maxInFlight, Number.POSITIVE_INFINITY);
  const through = (isUrgent: boolean) => limitCalls(disk, new CallLimiter(disk.root, permits, { ...limits, isUrgent }));
  return { ...through(false), urgent: through(true) };
}

export type LimitedDisk = Disk & {
  /** The same disk for rare calls, such as health checks. They share the limit, but go to the front of the queue. */
  readonly urgent: Disk;
};

function limitCalls(disk: Disk, calls: CallLimiter): Disk {
  return {
    root: disk.root,
    open: (path, mode, options = {}) => {
      const { direct = false, signal } = options;
      const open = async () => {
        // The call may have been aborted while it waited for a permit.
        throwIfAborted(signal);
        return limitFile(await disk.open(path, mode, { direct }), calls);
      };
      return openAbortable(() => calls.run(open), options);
    },
    stat: (path, options) => calls.run(() => disk.stat(path), options),
    cachedIdentity: (path) => disk.cachedIdentity?.(path),
    list: (path, options) => calls.run(() => disk.list(path), options),
    makeDirectory: (path, options) => calls.run(() => disk.makeDirectory(path), options),
    rename: (from, to, options) => calls.run(() => disk.rename(from, to), options),
    remove: (path, options) => calls.run(() => disk.remove(path), options),
    syncDirectory: (path, options) => calls.run(() => disk.syncDirectory(path), options),
    space: (options) => calls.run(() => disk.space(), options),
    lock: (path) => calls.run(() => disk.lock(path)),
  };
}

function limitFile(file: DiskFile, calls: CallLimiter): DiskFile {
  return {
    read: (into, position, options) => calls.run(() => file.read(into, position), options),
    write: (pieces, position, options) => calls.run(() => file.write(pieces, position), options),
    sync: (options) => calls.run(() => file.sync(), options),
    truncate: (bytes, options) => calls.run(() => file.truncate(bytes), options),
    size: (options) => calls.run(() => file.size(), options),
    cachedRange: (position, bytes) => file.cachedRange?.(position, bytes),
    load: async (position, bytes, options) =>
      file.load !== undefined && calls.run(async () => (await file.load?.(position, bytes)) === true, options),
    readCached: (into, position) => file.readCached?.(into, position) ?? false,
    changeMarker: () => file.changeMarker?.(),
    close: () => calls.close(file),
  };
}

/**
 * Limits concurrent calls. The signal is not passed to the wrapped disk, because an aborted call would then settle, and
 * free its permit, while the file operation is still running.
 */
class CallLimiter {
  readonly #permits: Semaphore;
  readonly #name: string;
  readonly #maxWaiters: number;
  readonly #isUrgent: boolean;

  constructor(name: string, permits: Semaphore, { maxWaiters, isUrgent }: DiskLimits & { readonly isUrgent: boolean }) {
    this.#name = name;
    this.#permits = permits;
    this.#maxWaiters = maxWaiters;
    this.#isUrgent = isUrgent;
  }

  /** An aborted call rejects immediately, but keeps its permit until `work` settles. */
  async run<T>(work: () => Promise<T>, { signal }: CallOptions = {}): Promise<T> {
    if (signal?.aborted) throw abortedError(signal);
    const permit = this.#permits.tryAcquire() ?? (await this.#wait(signal));
    const running = work();
    running.then(permit.release, permit.release);
    return await (signal === undefined ? running : raceAbort(running, signal));
  }

  async close(file: DiskFile): Promise<void> {
    using _ = await this.#permits.acquire();
    await file.close();
  }

  #wait(signal: AbortSignal | undefined) {
    if (this.#permits.waiting < this.#maxWaiters) return this.#permits.acquire(1, { signal, isUrgent: this.#isUrgent });
    throw new CopysetError('busy', `${this.#name}: the disk is overloaded (${this.#maxWaiters} calls are waiting)`);
  }
}
