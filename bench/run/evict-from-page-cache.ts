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
  for await (const path of filesIn(folder)) {
    await using file = await open(path).catch(unlessDeleted);
    if (file !== undefined) advise(file.fd, 0, 0, dontNeed);
  }
}

async function* filesIn(folder: string): AsyncGenerator<string> {
  for (const entry of (await readdir(folder, { withFileTypes: true }).catch(unlessDeleted)) ?? []) {
    if (entry.isDirectory()) yield* filesIn(join(folder, entry.name));
    else if (entry.isFile()) yield join(folder, entry.name);
  }
}

/** The server may delete files and folders at any time. */
function unlessDeleted(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
  return undefined;
}
