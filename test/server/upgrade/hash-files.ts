/** Proves that a program has changed nothing. */
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';

/** Returns a hash of each file below a directory, except for locks and the shared memory of SQLite. */
export async function hashFiles(directory: string, suffix = ''): Promise<Record<string, string>> {
  const hashes: Record<string, string> = {};
  for (const file of await readdir(directory, { recursive: true, withFileTypes: true })) {
    if (!file.isFile() || !file.name.endsWith(suffix) || /^lock|-shm$/.test(file.name)) continue;
    const path = join(file.parentPath, file.name);
    hashes[path] = createHash('sha256')
      .update(await readFile(path))
      .digest('hex');
  }
  return hashes;
}
