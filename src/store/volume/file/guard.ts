/**
 * Decides whether the volume may acknowledge writes. Two things forbid it:
 *
 * - The volume's paths no longer lead to the opened files. Writes to a directory that was deleted, unmounted or
 *   replaced still succeed, but their data is lost.
 * - A sync has failed. It is then unknown which bytes are durable, and a second sync can succeed without writing them.
 *   The volume is retired: nothing more is written to it until it is emptied and created again.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { Disk } from '../../disk/disk.ts';
import { identityPath, retiredPath, segmentPath } from './paths.ts';

export class VolumeGuard {
  readonly #disk: Disk;
  readonly #clock: Clock;
  /**
   * The device and inode of the identity file when the volume was opened. `#segments` has the same for each segment.
   */
  readonly #identity: string;
  readonly #segments = new Map<number, { readonly path: string; readonly identity: string }>();
  /** Why the volume is retired, or undefined if it is not. Only this class may set the field. */
  retired: CopysetError | undefined;

  private constructor(disk: Disk, clock: Clock, identity: string) {
    this.#disk = disk;
    this.#clock = clock;
    this.#identity = identity;
  }

  /** Records the inode of the identity file, and checks whether an earlier process has retired the volume. */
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

  /**
   * Rejects with `volume.gone` if the directory was deleted or replaced. The call counts against the limits of `disk`.
   */
  async check(disk: Disk, options?: CallOptions): Promise<void> {
    const entry = await disk.stat(identityPath, options);
    if (entry?.identity !== this.#identity) throw volumeGone(disk.root);
  }

  /** Works like `check`, but asks no thread if the kernel can answer from its caches. */
  async checkQuickly(disk: Disk, options?: CallOptions): Promise<void> {
    if (disk.cachedIdentity?.(identityPath) !== this.#identity) await this.check(disk, options);
  }

  /** Whether the segment's path still leads to the opened file, with at least `minBytes`. If not, `check` runs too. */
  async leadsTo(segment: number, disk: Disk, options?: CallOptions, minBytes = 0): Promise<boolean> {
    const opened = this.#segments.get(segment);
    if (opened !== undefined && disk.cachedIdentity?.(opened.path, minBytes) === opened.identity) return true;
    const entry = opened && (await disk.stat(opened.path, options));
    if (entry !== undefined && entry.identity === opened?.identity && entry.bytes >= minBytes) return true;
    await this.check(disk, options);
    return false;
  }

  /** Handles the error of any sync. It retires the volume, unless the disk is full or the file is gone, and throws. */
  readonly syncFailed = async (error: unknown): Promise<never> => {
    if (isCopysetError(error, 'disk.full', 'disk.not_found')) throw error;
    throw await this.retire(error);
  };

  /** Retires the volume, and returns the error with which waiting callers are rejected. */
  async retire(cause: unknown): Promise<CopysetError> {
    const error = retired(this.#disk, cause);
    this.retired ??= error;
    // A failing disk may be unable to store the marker file. This process treats the volume as retired anyway.
    await Promise.allSettled([this.#recordRetirement(cause)]);
    return error;
  }

  async #recordRetirement(cause: unknown): Promise<void> {
    const retirement = { format: 'copyset-retired', version: 1, atMs: this.#clock.wallMs(), reason: String(cause) };
    const file = await this.#disk.open(retiredPath, 'create');
    try {
      await file.write([utf8(`${JSON.stringify(retirement)}\n`)], 0);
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
