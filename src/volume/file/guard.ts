/**
 * Whether the volume may acknowledge writes. It may not if its paths no longer lead to the opened files: writes to a
 * directory that was deleted, unmounted or replaced succeed, but their data is lost. And it may not after a failed
 * sync: it is then unknown which bytes are durable, and a second sync can succeed without writing them. So nothing more
 * is written to such a retired volume until it is emptied and created again.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { utf8 } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import { identityPath, retiredPath, segmentPath } from './paths.ts';

export class VolumeGuard {
  readonly #disk: Disk;
  readonly #clock: Clock;
  /** Device and inode of the identity file when the volume was opened, and of the segments. */
  readonly #identity: string;
  readonly #segments = new Map<number, { readonly path: string; readonly identity: string }>();
  /** Why the volume is retired; undefined if it is not. Only `retire` sets it. */
  retired: CopysetError | undefined;

  private constructor(disk: Disk, clock: Clock, identity: string) {
    this.#disk = disk;
    this.#clock = clock;
    this.#identity = identity;
  }

  /** Reads where the paths lead, and whether an earlier process retired the volume. */
  static async open(disk: Disk, clock: Clock): Promise<VolumeGuard> {
    const identity = await disk.stat(identityPath);
    if (identity === undefined) throw volumeGone(disk.root);
    const guard = new VolumeGuard(disk, clock, identity.identity);
    if ((await disk.stat(retiredPath)) !== undefined) guard.retired = retired(disk, undefined);
    return guard;
  }

  /** Records device and inode of a segment file. */
  expect(segment: number, identity: string): void {
    this.#segments.set(segment, { path: segmentPath(segment), identity });
  }

  forget(segment: number): void {
    this.#segments.delete(segment);
  }

  /** Rejects with `volume.gone` if the directory was deleted or replaced. `disk` determines whose limit applies. */
  async check(disk: Disk, options?: CallOptions): Promise<void> {
    const entry = await disk.stat(identityPath, options);
    if (entry?.identity !== this.#identity) throw volumeGone(disk.root);
  }

  /** Whether the segment is still the opened file. If not, also does `check`. */
  async leadsTo(segment: number, disk: Disk, options?: CallOptions): Promise<boolean> {
    const opened = this.#segments.get(segment);
    if (opened !== undefined && disk.cachedIdentity?.(opened.path) === opened.identity) return true;
    const entry = opened && (await disk.stat(opened.path, options));
    if (entry !== undefined && entry.identity === opened?.identity) return true;
    await this.check(disk, options);
    return false;
  }

  /** For the `catch` of every sync: rethrows, and retires the volume unless the disk was full or the file is gone. */
  readonly syncFailed = async (error: unknown): Promise<never> => {
    if (isCopysetError(error, 'disk.full', 'disk.not_found')) throw error;
    throw await this.retire(error);
  };

  /** Returns the error for waiting callers. */
  async retire(cause: unknown): Promise<CopysetError> {
    const error = retired(this.#disk, cause);
    this.retired ??= error;
    await Promise.allSettled([this.#leaveMark(cause)]); // a failing disk may reject it; this process remembers anyway
    return error;
  }

  async #leaveMark(cause: unknown): Promise<void> {
    const mark = { format: 'copyset-retired', version: 1, atMs: this.#clock.wallMs(), reason: String(cause) };
    const file = await this.#disk.open(retiredPath, 'create');
    try {
      await file.write([utf8(`${JSON.stringify(mark)}\n`)], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.#disk.syncDirectory('');
  }
}

export function volumeGone(root: string, cause?: unknown): CopysetError {
  return new CopysetError('volume.gone', `${root} no longer contains the volume`, { cause });
}

function retired({ root }: Disk, cause: unknown): CopysetError {
  return new CopysetError('volume.retired', `${root}: a sync failed, so the volume accepts no more writes`, { cause });
}
