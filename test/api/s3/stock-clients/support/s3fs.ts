/** Tells whether s3fs can mount buckets on this machine, and waits for its mounts. */
import { spawnSync } from 'node:child_process';
import { closeSync, mkdtempSync, openSync, rmdirSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { findProgram, type Missing, type Program } from './presence.ts';

const pollMs = 50;

export function findS3fs(): Program | Missing {
  const why = whyNoMount();
  return why === undefined ? findProgram('s3fs') : { missing: why, cannotHave: true };
}

/** In a container the device may exist although mounting is not allowed. */
function whyNoMount(): string | undefined {
  try {
    closeSync(openSync('/dev/fuse', 'r+'));
  } catch (error) {
    return `this machine gives no /dev/fuse: ${String(error)}`;
  }
  if (process.getuid?.() !== 0) return undefined; // others mount with fusermount, which is setuid
  const folder = mkdtempSync(join(tmpdir(), 'copyset-mount-'));
  const { status } = spawnSync('mount', ['-t', 'tmpfs', 'none', folder]);
  if (status === 0) spawnSync('umount', [folder]);
  rmdirSync(folder);
  return status === 0 ? undefined : 'this machine lets nobody mount';
}

/** s3fs goes into the background before it has mounted the bucket. */
export async function waitUntilMounted(folder: string): Promise<void> {
  const outside = (await stat(dirname(folder))).dev;
  while ((await stat(folder)).dev === outside) await wait(pollMs);
}
