/** The file that keeps a catalog as it was before its migration. docs/formats/data-directory.md describes it. */
import { createWriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { hex } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import type { Put } from '../kv/kv.ts';

export function keptCatalogPath(directory: string, level: number): string {
  return join(directory, `catalog-level-${level}.gz`);
}

/** Writes the file atomically and durably. Rejects with `disk.io`, or with the error of `pages`. */
export async function keepCatalog(path: string, pages: AsyncIterable<readonly Put[]>): Promise<void> {
  const temporary = `${path}.new`;
  async function* lines(): AsyncGenerator<string> {
    for await (const page of pages) yield page.map(({ key, value }) => `${hex(key)} ${hex(value)}\n`).join('');
  }
  try {
    await pipeline(lines, createGzip({ level: 1 }), createWriteStream(temporary, { mode: 0o600, flush: true }));
  } catch (cause) {
    await rm(temporary, { force: true });
    if (!(cause instanceof Error && 'syscall' in cause)) throw cause;
    const problem = `The catalog was not migrated, because its copy cannot be written: ${cause.message}`;
    throw new CopysetError('disk.io', problem, { cause, details: { hint: `check the space in ${dirname(path)}` } });
  }
  const disk = openOsDisk(dirname(path));
  await disk.rename(basename(temporary), basename(path));
  await disk.syncDirectory('');
}
