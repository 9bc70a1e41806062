/** Removes the files of one folder from the page cache, for cold reads. The cache of other programs is not affected. */
import { open, readdir } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';

type Advise = (fd: number, offset: number, bytes: number, advice: number) => number;
type Koffi = { load(path: null): { func(prototype: string): Advise } };

/** POSIX_FADV_DONTNEED. */
const dontNeed = 4;

/** Data that is not written to disk yet stays in the cache. */
export async function evictFromPageCache(folder: string): Promise<void> {
  const koffi = createRequire(import.meta.url)('koffi') as Koffi;
  const advise = koffi.load(null).func('int posix_fadvise(int fd, int64_t offset, int64_t bytes, int advice)');
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  for (const entry of entries.filter((each) => each.isFile())) {
    await using file = await open(join(entry.parentPath, entry.name)).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error; // The server may delete files at any time.
      return undefined;
    });
    if (file !== undefined) advise(file.fd, 0, 0, dontNeed);
  }
}
