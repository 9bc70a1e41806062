/**
 * A file's *stamp* is its inode, size, modification time and time of the last status change. No program can set the
 * last of these, so a file that has kept its stamp has kept its content. The exceptions are excluded here.
 */
import type { BigIntStats } from 'node:fs';
import { systemClock } from '../../../base/clock.ts';
import { findLibc } from '../../../base/os/libc.ts';
import type { Directory } from './directories.ts';
import type { LocalFile } from './local-file.ts';

/** Two changes within one tick of the file system's clock get the same time. Old formats count whole seconds. */
const tickMs = { fine: 20, coarse: 2_000 };
/** A write to a mapped page changes no time until Linux has saved that page, which it does within 35 s by default. */
const writebackMs = 60_000;

export function stampOf({ ino, size, mtimeNs, ctimeNs }: BigIntStats): string {
  return `${ino}-${size}-${mtimeNs}-${ctimeNs}`;
}

/** Network file systems answer from caches, FUSE invents times, and tmpfs never notes writes to mapped pages. */
export function keepsStamps(directory: Directory, { dev }: BigIntStats): boolean {
  return directory.fileSystem === 'disk' && dev === directory.device;
}

/** Returns the stamp of an open file, or undefined if a change from now on might not show in it. */
export function reliableStamp(file: LocalFile, stats: BigIntStats, directory: Directory): string | undefined {
  const ageMs = systemClock.wallMs() - Number(stats.ctimeMs);
  const isInTick = ageMs < (stats.ctimeNs % 1_000_000_000n === 0n ? tickMs.coarse : tickMs.fine);
  if (isInTick || !keepsStamps(directory, stats)) return undefined;
  return ageMs >= writebackMs || isOnlyOpener(file) ? stampOf(stats) : undefined;
}

/** Whether no other program has the file open or mapped; false if unknown. Most commands never load the library. */
export function isOnlyOpener({ fd }: LocalFile): boolean {
  return findLibc()?.isOnlyOpener(fd) === true;
}
