/** The marks on the volumes that this process has open. A volume that hangs or fails delays no other volume. */
import type { CallOptions } from '../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { Log } from '../../base/observe/log.ts';
import type { HistoryMark } from '../catalog/records/history-mark.ts';
import { withVolumeTimeout } from '../replica/volume-registry.ts';
import { decodeMark, encodeMark, type MarkFile, markFileName } from '../volume/mark-file.ts';
import type { Volume } from '../volume/volume.ts';

export class VolumeMark {
  /** Whether `mark` is known. A new volume has no mark. */
  isRead = false;
  mark: HistoryMark | undefined;
  /** Whether the catalog was found to have the volume's mark. Only then may the mark be replaced. */
  isVerified = false;
  /** Why the last read or write has failed, if the volume works otherwise. */
  failure: CopysetError | undefined;
  readonly #volume: Volume;
  readonly #file: MarkFile;
  readonly #deps: { readonly clock: Clock; readonly log: Log };
  #running: Promise<void> | undefined;
  #wanted: HistoryMark | undefined;

  constructor(volume: Volume, file: MarkFile, deps: { readonly clock: Clock; readonly log: Log }) {
    this.#volume = volume;
    this.#file = file;
    this.#deps = deps;
  }

  /** Reads the mark, unless that was done already. After a failure, `isRead` stays false. */
  async read(): Promise<void> {
    if (this.isRead) return;
    await this.#run(async (call) => {
      const bytes = await this.#file.read(call);
      // The path of a disk that is not mounted has no mark either. `list` rejects then, and works on a retired volume.
      if (bytes === undefined) await this.#volume.list({ limit: 1 }, call);
      this.mark = bytes && this.#decode(bytes);
      this.isRead = true;
    });
  }

  isBehind({ writer, count }: HistoryMark): boolean {
    return this.isVerified && (this.mark?.writer !== writer || this.mark.count < count);
  }

  /** If a write is running, this mark follows it. After a failure, the volume stays behind. */
  write(mark: HistoryMark): Promise<void> {
    this.#wanted = mark;
    return this.#run(async (call) => {
      for (let next = this.#wanted; next !== undefined && this.isBehind(next); next = this.#wanted) {
        await this.#volume.check(call);
        await this.#file.write(encodeMark(next), call);
        this.mark = next;
      }
    });
  }

  /** Waits a limited time for the running call, so that the volume is not written after it was closed. */
  async settle(waitMs: number): Promise<void> {
    if (this.#running !== undefined) await settlesWithin(this.#running, waitMs, this.#deps);
  }

  #run(work: (call: CallOptions) => Promise<void>): Promise<void> {
    this.#running ??= withVolumeTimeout(this.#deps.clock, {}, work)
      .then(
        () => undefined,
        (error: unknown) => this.#failureToReport(error),
      )
      .then((failure) => {
        this.failure = failure;
      })
      .finally(() => {
        this.#running = undefined;
      });
    return this.#running;
  }

  /** The volume monitor reports volumes that are offline, retired or full, so their errors are left out. */
  async #failureToReport(cause: unknown): Promise<CopysetError | undefined> {
    throwIfBug(cause);
    if (!isCopysetError(cause, 'disk.io', 'format.unknown_version', 'access.denied')) return undefined;
    try {
      await withVolumeTimeout(this.#deps.clock, {}, (call) => this.#volume.check(call));
    } catch (error) {
      throwIfBug(error);
      return undefined;
    }
    const problem = `${markFileName} on volume ${this.#volume.id} cannot be read or written`;
    return new CopysetError(cause.code, `${problem}: ${cause.message}`, { cause });
  }

  /** A damaged mark counts as none, because the other volumes have the same evidence. */
  #decode(bytes: Uint8Array): HistoryMark | undefined {
    try {
      return decodeMark(bytes, markFileName);
    } catch (error) {
      if (!isCopysetError(error, 'format.damaged')) throw error;
      this.#deps.log.warn('The mark of the catalog is damaged and will be replaced.', { volume: this.#volume.id });
      return undefined;
    }
  }
}
