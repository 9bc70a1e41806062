/** Removes pages from the page cache, so that a test reads from the disk. */
import { execFileSync } from 'node:child_process';
import { closeSync, openSync, statSync } from 'node:fs';
import { libc, pageBytes } from '../../src/base/os/libc.ts';

const maxAttempts = 100;

/** The file must be on a file system with a device. The kernel keeps pages that are busy, so this asks repeatedly. */
export function forgetPages(path: string): void {
  const positions = Array.from({ length: Math.ceil(statSync(path).size / pageBytes) }, (_, page) => page * pageBytes);
  const fd = openSync(path, 'r');
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    execFileSync('sync', [path]);
    execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0', 'status=none']);
    if (!positions.some((position) => libc?.isResident({ fd, position, bytes: 1 }))) break;
  }
  closeSync(fd);
}

/** Removes one page, the one at `position`. Returns false if the kernel keeps it as part of a larger unit. */
export function forgetPage(path: string, position: number): boolean {
  execFileSync('sync', [path]);
  const page = Math.floor(position / pageBytes);
  const which = [`bs=${pageBytes}`, `skip=${page}`, 'count=1'];
  execFileSync('dd', [`if=${path}`, 'of=/dev/null', ...which, 'iflag=nocache', 'status=none']);
  const fd = openSync(path, 'r');
  const isResident = libc?.isResident({ fd, position, bytes: 1 }) ?? true;
  closeSync(fd);
  return !isResident;
}
