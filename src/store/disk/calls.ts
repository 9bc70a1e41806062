/**
 * Abort handling for all disk drivers, and a limit on the concurrent calls of a disk. Aborting a call does not stop its
 * file operation, so an aborted call counts against the limit until that operation has finished.
 */
import { abortedError, type CallOptions, raceAbort, throwIfAborted } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError } from '../../base/errors.ts';
import { holdDuring } from '../../base/memory/block-memory.ts';
import type { Disk, DiskFile } from './disk.ts';

/** Starts `work` unless the signal is already aborted, then settles with the work or the abort, whichever is first. */
export async function runAbortable<T>(work: () => Promise<T>, options?: CallOptions): Promise<T> {
  const signal = options?.signal;
  if (signal === undefined) return work();
  throwIfAborted(signal);
  return raceAbort(work(), signal);
}

/** Makes `work` hold its buffers, unless the caller has no signal and therefore waits for it anyway. */
export function heldIfAbortable<T>(buffers: readonly Uint8Array[], work: () => Promise<T>, options?: CallOptions) {
  return options?.signal === undefined ? work : () => holdDuring(buffers, work);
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
  const urgent = interceptCalls(disk, new CallLimiter(disk.root, { ...limits, maxInFlight: 1 }));
  return { ...interceptCalls(disk, new CallLimiter(disk.root, limits)), urgent };
}

export type LimitedDisk = Disk & {
  /** The same disk for rare calls, such as health checks. They run one at a time, and wait for no other calls. */
  readonly urgent: Disk;
};

type CallKind = 'reads' | 'writes' | 'lookups';

type Interceptor = {
  /** `work` does not know the signal, so it settles only when its operation has ended. */
  run<T>(kind: CallKind, work: () => Promise<T>, options?: CallOptions): Promise<T>;
  close(file: DiskFile): Promise<void>;
};

/** Passes all calls of the disk and of its files through `calls`. */
export function interceptCalls(disk: Disk, calls: Interceptor): Disk {
  return {
    root: disk.root,
    open: (path, mode, options = {}) => {
      const { direct = false, signal } = options;
      const open = async () => {
        // The call may have been aborted while it waited for a permit.
        throwIfAborted(signal);
        return interceptFile(await disk.open(path, mode, { direct }), calls);
      };
      return openAbortable(() => calls.run(mode === 'read' ? 'lookups' : 'writes', open), options);
    },
    stat: (path, options) => calls.run('lookups', () => disk.stat(path), options),
    cachedIdentity: (path, minBytes) => disk.cachedIdentity?.(path, minBytes),
    list: (path, options) => calls.run('lookups', () => disk.list(path), options),
    makeDirectory: (path, options) => calls.run('writes', () => disk.makeDirectory(path), options),
    rename: (from, to, options) => calls.run('writes', () => disk.rename(from, to), options),
    remove: (path, options) => calls.run('writes', () => disk.remove(path), options),
    syncDirectory: (path, options) => calls.run('writes', () => disk.syncDirectory(path), options),
    space: (options) => calls.run('lookups', () => disk.space(), options),
    lock: (path) => calls.run('lookups', () => disk.lock(path)),
  };
}

function interceptFile(file: DiskFile, calls: Interceptor): DiskFile {
  return {
    read: (into, position, options) =>
      calls.run(
        'reads',
        heldIfAbortable([into], () => file.read(into, position), options),
        options,
      ),
    write: (pieces, position, options) =>
      calls.run(
        'writes',
        heldIfAbortable(pieces, () => file.write(pieces, position), options),
        options,
      ),
    sync: (options) => calls.run('writes', () => file.sync(), options),
    truncate: (bytes, options) => calls.run('writes', () => file.truncate(bytes), options),
    size: (options) => calls.run('lookups', () => file.size(), options),
    cachedRange: (position, bytes) => file.cachedRange?.(position, bytes),
    load: async (position, bytes, options) =>
      file.load !== undefined && calls.run('reads', async () => (await file.load?.(position, bytes)) === true, options),
    readCached: (into, position) => file.readCached?.(into, position) ?? false,
    changeMarker: () => file.changeMarker?.(),
    close: () => calls.close(file),
  };
}

/**
 * Limits concurrent calls. The signal is not passed to the wrapped disk, because an aborted call would then settle, and
 * free its permit, while the file operation is still running.
 */
class CallLimiter implements Interceptor {
  readonly #permits: Semaphore;
  readonly #name: string;
  readonly #maxWaiters: number;

  constructor(name: string, { maxInFlight, maxWaiters }: DiskLimits) {
    this.#name = name;
    this.#permits = new Semaphore(name, maxInFlight, Number.POSITIVE_INFINITY);
    this.#maxWaiters = maxWaiters;
  }

  /** An aborted call rejects immediately, but keeps its permit until `work` settles. */
  async run<T>(_: CallKind, work: () => Promise<T>, { signal }: CallOptions = {}): Promise<T> {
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
    if (this.#permits.waiting < this.#maxWaiters) return this.#permits.acquire(1, { signal });
    throw new CopysetError('busy', `${this.#name}: the disk is overloaded (${this.#maxWaiters} calls are waiting)`);
  }
}
