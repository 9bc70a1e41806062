import { spawn } from 'node:child_process';
import { accessSync, constants, mkdtempSync, statfsSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { holdTime } from '../event-loop.ts';

/** In a container, /dev/shm may be read-only, or so small that SQLite would fill it and change the run. */
function hasSpace(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK);
    const { bavail, bsize } = statfsSync(folder);
    return bavail * bsize >= 2 ** 30;
  } catch {
    return false;
  }
}

/** Makes a real folder, in memory if possible. It is removed when the simulation ends, even by SIGKILL. */
export function makeScratchFolder(): string {
  const folder = mkdtempSync(join(hasSpace('/dev/shm') ? '/dev/shm' : tmpdir(), 'copyset-virtual-'));
  // Real work is allowed only while the time stands still.
  const release = holdTime();
  // The shell's input ends with this process.
  const args = ['-c', 'read line; rm -rf "$0"', folder];
  const cleaner = spawn('/bin/sh', args, { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
  cleaner.unref();
  (cleaner.stdin as Socket).unref();
  release();
  return folder;
}
