/** Makes a volume fail its checks while its disk hangs or refuses writes. See docs/design/repair.md. */
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, toCopysetError } from '../../../base/errors.ts';
import type { DiskFile } from '../../disk/disk.ts';
import type { WatchedDisk } from '../../disk/progress.ts';
import { cannotWrite, isDiskError, isRefusedByDisk } from '../failures.ts';
import { RefusedPuts } from '../refused-puts.ts';
import type { Volume } from '../volume.ts';
import { wrapVolume } from '../wrap-volume.ts';
import { ReadProbe } from './read-probe.ts';

const probePath = 'probe';
const probePauseMs = 5_000;

/** `volume` must use `watched.disk`. Resolves after a first write, so that a broken disk never seems to be back. */
export async function watchDiskOf(volume: Volume, watched: WatchedDisk, clock: Clock): Promise<Volume> {
  const { writes, reads, lookups } = watched;
  const probe = new WriteProbe(watched, clock);
  const readProbe = new ReadProbe(watched, clock);
  const refusals = new RefusedPuts(volume, { clock, isRefusal: isRefusedByDisk });
  await probe.runIfDue();
  const check = async (options?: CallOptions) => {
    if (reads.isHung || lookups.isHung) throw new CopysetError('disk.io', 'its reads make no progress');
    await volume.check(options).catch((cause: unknown) => {
      if (!isCopysetError(cause, 'timeout') || lookups.isStalled) throw cause;
      throw new CopysetError('busy', `the check of volume ${volume.id} is waiting for a thread`, { cause });
    });
    if (writes.isHung) throw cannotWrite(undefined, { isReadable: await readProbe.succeeds(options) });
    void probe.runIfDue();
    void refusals.retryIfDue();
    const failure = probe.failure ?? refusals.failure;
    if (failure !== undefined) throw cannotWrite(failure, { isReadable: await readProbe.succeeds(options) });
  };
  // The writes that hang keep their memory, so no more are accepted.
  const refuse = () => Promise.reject(new CopysetError('volume.gone', `the disk of volume ${volume.id} hangs`));
  const close = async () => {
    watched.close();
    await Promise.all([probe.close(), volume.close()]);
  };
  return wrapVolume(volume, {
    check,
    put: (block, options) => (writes.isHung ? refuse() : refusals.put(block, options)),
    delete: (address, options) => (writes.isHung ? refuse() : volume.delete(address, options)),
    close: (options) => raceAbort(close(), options?.signal),
  });
}

/** Writes to an idle disk. The file is unlinked at once, so a late write cannot touch anything that is in use. */
class WriteProbe {
  failure: CopysetError | undefined;
  readonly #watched: WatchedDisk;
  readonly #clock: Clock;
  #file: DiskFile | undefined;
  #running: Promise<void> = Promise.resolve();
  #dueMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(watched: WatchedDisk, clock: Clock) {
    this.#watched = watched;
    this.#clock = clock;
  }

  /** Never rejects. Beside a running write, a probe could only hide that this write hangs. */
  runIfDue(): Promise<void> {
    const isDue = this.#clock.monotonicMs() >= this.#dueMs && this.#watched.writes.isIdle;
    if (isDue && !this.#isClosed) this.#running = this.#run();
    return this.#running;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#running;
    await this.#closeFile();
  }

  async #run(): Promise<void> {
    const { disk } = this.#watched;
    this.#dueMs = Number.POSITIVE_INFINITY;
    try {
      if (this.#file === undefined) {
        this.#file = await disk.open(probePath, 'create');
        await disk.remove(probePath);
      }
      await this.#file.write([Uint8Array.of(0)], 0);
      await this.#file.sync();
      this.failure = undefined;
    } catch (error) {
      this.failure = isDiskError(error) ? toCopysetError(error) : undefined;
      await this.#closeFile();
    }
    this.#dueMs = this.#clock.monotonicMs() + probePauseMs;
  }

  /** The file has no data, so a failure loses nothing. */
  async #closeFile(): Promise<void> {
    await Promise.allSettled([this.#file?.close()]);
    this.#file = undefined;
  }
}
