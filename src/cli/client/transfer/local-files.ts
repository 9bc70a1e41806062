/**
 * Lists the files of a local directory. Unreadable entries are listed too, so that callers do not mistake them for
 * missing files.
 */
import { isUtf8 } from 'node:buffer';
import type { BigIntStats, Dirent } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import { reasonOf } from '../../common/report-error.ts';
import { Directories } from './directories.ts';
import { partialFile } from './download.ts';
import type { NameFilter } from './name-filter.ts';
import { holdsStore, isStoreDirectory } from './store-files.ts';

/** An entry's path and name. `name` is relative to the listed directory, uses slashes, and becomes the end of a key. */
type NamedPath = { readonly path: string; readonly name: string };

type ListedFile = NamedPath & { readonly kind: 'file'; readonly stats: BigIntStats; readonly isLink: boolean };

export type LocalEntry =
  | ListedFile
  /** Something that has no content to copy, such as a socket. */
  | (NamedPath & { readonly kind: 'skipped'; readonly reason: string })
  /** A file, link or directory whose content is unknown. */
  | (NamedPath & { readonly kind: 'unreadable'; readonly error: CopysetError; readonly isLink?: boolean });

export type Walk = {
  readonly filter: NameFilter;
  /** Whether the caller will delete files. If so, a store's data directory and volumes are listed as unreadable. */
  readonly deletes: boolean;
};

/**
 * Lists what the filter includes, in the order of keys. Throws if `root` itself cannot be read.
 *
 * A symbolic link to a file counts as the file, because model caches, such as that of Hugging Face, consist of links.
 * Links to directories are skipped, because they can create cycles.
 */
export async function* localFiles(
  root: string,
  walk: Walk,
  directories = new Directories(),
): AsyncGenerator<LocalEntry> {
  const pending = (await readDirectory({ path: root, name: '' }, walk)).reverse();
  for (let next = pending.at(-1); next !== undefined; next = pending.at(-1)) {
    if (!isSubdirectory(next)) {
      const files: Found[] = [];
      while (files.length < filesPerStep && isFileAtEnd(pending)) files.push(pending.pop() as Found);
      yield* await mapBounded(files, parallelCalls, (file) => describeFile(file, directories));
      continue;
    }
    const { path, name } = pending.pop() as Found;
    const below = await readDirectory(next, walk).catch((error: CopysetError) => error);
    if (below instanceof CopysetError) yield { path, name, kind: 'unreadable', error: below };
    else for (const entry of below.reverse()) pending.push(entry);
  }
}

type Found = NamedPath & { readonly entry: Dirent<Buffer> };

/** On a network file system, each file costs a round trip. */
const [filesPerStep, parallelCalls] = [256, 16];

function isSubdirectory({ entry }: Found): boolean {
  return entry.isDirectory() && isUtf8(entry.name);
}

function isFileAtEnd(pending: readonly Found[]): boolean {
  const last = pending.at(-1);
  return last !== undefined && !isSubdirectory(last);
}

async function describeFile({ path, name, entry }: Found, directories: Directories): Promise<LocalEntry> {
  const [named, isLink] = [{ path, name }, entry.isSymbolicLink()];
  if (!isUtf8(entry.name)) return unreadable(named, 'its name is not valid UTF-8, which S3 requires; rename it');
  if (partialFile.test(name)) return { ...named, kind: 'skipped', reason: 'an unfinished download' };
  try {
    // The second call says why the first one has failed.
    const stats = (await (await directories.around(path)).calls.stat(path)) ?? (await stat(path, { bigint: true }));
    if (stats.isFile()) return { path, name, kind: 'file', stats, isLink };
    return { ...named, kind: 'skipped', reason: stats.isDirectory() ? 'a link to a directory' : 'not a regular file' };
  } catch (error) {
    const advice = isLink ? '; repair or remove the link, or use --exclude' : '';
    const what = isLink ? 'the target of this link' : 'it';
    return { ...unreadable(named, `cannot read ${what}: ${reasonOf(error)}${advice}`), isLink };
  }
}

function unreadable(named: NamedPath, message: string): Extract<LocalEntry, { kind: 'unreadable' }> {
  return { ...named, kind: 'unreadable', error: new CopysetError('request.invalid', message) };
}

async function readDirectory({ path, name }: NamedPath, { deletes, filter }: Walk): Promise<Found[]> {
  const entries = await readdir(path, { withFileTypes: true, encoding: 'buffer' }).catch((cause: unknown) => {
    const isFile = (cause as NodeJS.ErrnoException).code === 'ENOTDIR';
    const reason = isFile ? 'it is not a directory; copy a single file with `copyset cp`, without -r' : reasonOf(cause);
    throw new CopysetError('request.invalid', `cannot read ${path}: ${reason}`, { cause });
  });
  if (deletes && (await isStoreDirectory(path))) throw holdsStore(path, 'use --exclude to skip it');
  const found = entries.map((entry) => {
    const own = entry.name.toString();
    // Strings with one character for each byte sort like keys, and much faster than buffers.
    const order = entry.name.toString('latin1') + (entry.isDirectory() ? '/' : '');
    return { path: join(path, own), name: name === '' ? own : `${name}/${own}`, entry, order };
  });
  return found
    .filter((each) => (each.entry.isDirectory() ? !filter.excludesDirectory(each.name) : filter.includes(each.name)))
    .sort((left, right) => (left.order < right.order ? -1 : 1));
}
