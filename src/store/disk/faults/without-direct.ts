/** Simulates a disk without direct I/O, so that tests can cover the fallback to buffered I/O. */
import { CopysetError } from '../../../base/errors.ts';
import type { Disk } from '../disk.ts';

/** Wraps `disk` so that opening a file with `direct` fails. */
export function withoutDirect(disk: Disk): Disk {
  return {
    root: disk.root,
    open: async (path, mode, { direct = false, ...options } = {}) => {
      if (direct) throw new CopysetError('unsupported', `${disk.root} does not support direct I/O`);
      return disk.open(path, mode, options);
    },
    stat: (path, options) => disk.stat(path, options),
    list: (path, options) => disk.list(path, options),
    makeDirectory: (path, options) => disk.makeDirectory(path, options),
    rename: (from, to, options) => disk.rename(from, to, options),
    remove: (path, options) => disk.remove(path, options),
    syncDirectory: (path, options) => disk.syncDirectory(path, options),
    space: (options) => disk.space(options),
    lock: (path) => disk.lock(path),
  };
}
