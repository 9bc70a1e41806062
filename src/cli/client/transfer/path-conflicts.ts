/**
 * If the source has replaced a file `a` with a directory `a/`, or vice versa, the old local file or directory is in the
 * way of a download. `sync --delete` postpones such downloads until it has deleted the extra files.
 */
import { lstat, readdir, rmdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Directories } from './directories.ts';

/**
 * Returns the files that must be deleted before a file can be written to `path`, or undefined if nothing is in the way.
 */
export async function filesInTheWay(path: string, directories: Directories): Promise<readonly string[] | undefined> {
  const { calls } = await directories.around(path);
  for (let at = path; at !== dirname(at); at = dirname(at)) {
    const found = await calls.lstat(at);
    if (found === undefined) continue;
    if (at !== path) return found.isFile() ? [at] : undefined;
    if (!found.isDirectory()) return undefined;
    // If the directory is unreadable, the download is not postponed. It fails and reports the directory as a conflict.
    const entries = await readdir(path, { recursive: true, withFileTypes: true }).catch(() => undefined);
    return entries?.filter((entry) => !entry.isDirectory()).map((entry) => join(entry.parentPath, entry.name));
  }
  return undefined;
}

/** Removes the directory at this path, if there is one and it contains only directories. */
export async function removeEmptyTree(path: string): Promise<void> {
  if (!(await lstat(path).catch(() => undefined))?.isDirectory()) return;
  for (const name of await readdir(path)) await removeEmptyTree(join(path, name));
  await rmdir(path);
}
