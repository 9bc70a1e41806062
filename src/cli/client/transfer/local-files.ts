/**
 * Lists the files of a local directory. Unreadable entries are listed too, so that callers do not mistake them for
 * missing files.
 */
import { isUtf8 } from 'node:buffer';
import type { Dirent } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { reasonOf } from '../../common/report-error.ts';
import { partialFile } from './download.ts';
import type { NameFilter } from './name-filter.ts';
import { holdsStore, isStoreDirectory } from './store-files.ts';

/** An entry's path and name. `name` is relative to the listed directory, uses slashes, and becomes the end of a key. */
type NamedPath = { readonly path: string; readonly name: string };

type LocalFile = NamedPath & {
  readonly kind: 'file';
  readonly bytes: number;
  readonly isLink: boolean;
};

export type LocalEntry =
  | LocalFile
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
 * Lists what the filter includes, sorted by name in each directory. Throws if `root` itself cannot be read.
 *
 * A symbolic link to a file counts as the file, because model caches, such as that of Hugging Face, consist of links.
 * Links to directories are skipped, because they can create cycles.
 */
export async function* localFiles(root: string, walk: Walk): AsyncGenerator<LocalEntry> {
  yield* entriesBelow({ path: root, name: '' }, await readDirectory(root, walk), walk);
}

async function* entriesBelow(
  directory: NamedPath,
  entries: readonly Dirent<Buffer>[],
  walk: Walk,
): AsyncGenerator<LocalEntry> {
  for (const entry of entries) {
    const own = entry.name.toString();
    const named = { path: join(directory.path, own), name: directory.name === '' ? own : `${directory.name}/${own}` };
    if (entry.isDirectory() ? walk.filter.excludesDirectory(named.name) : !walk.filter.includes(named.name)) continue;
    if (!isUtf8(entry.name)) yield unreadable(named, 'its name is not valid UTF-8, which S3 requires; rename it');
    else if (entry.isDirectory()) yield* subdirectory(named, walk);
    else yield await describeFile(named, entry.isSymbolicLink());
  }
}

async function* subdirectory(directory: NamedPath, walk: Walk): AsyncGenerator<LocalEntry> {
  const entries = await readDirectory(directory.path, walk).catch((error: CopysetError) => error);
  if (entries instanceof CopysetError) yield { ...directory, kind: 'unreadable', error: entries };
  else yield* entriesBelow(directory, entries, walk);
}

async function describeFile(named: NamedPath, isLink: boolean): Promise<LocalEntry> {
  if (partialFile.test(named.name)) return { ...named, kind: 'skipped', reason: 'an unfinished download' };
  try {
    const stats = await stat(named.path);
    if (stats.isFile()) return { ...named, kind: 'file', bytes: stats.size, isLink };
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

async function readDirectory(path: string, { deletes }: Walk): Promise<readonly Dirent<Buffer>[]> {
  const entries = await readdir(path, { withFileTypes: true, encoding: 'buffer' }).catch((cause: unknown) => {
    const isFile = (cause as NodeJS.ErrnoException).code === 'ENOTDIR';
    const reason = isFile ? 'it is not a directory; copy a single file with `copyset cp`, without -r' : reasonOf(cause);
    throw new CopysetError('request.invalid', `cannot read ${path}: ${reason}`, { cause });
  });
  if (deletes && (await isStoreDirectory(path))) throw holdsStore(path, 'use --exclude to skip it');
  return entries.toSorted((left, right) => Buffer.compare(left.name, right.name));
}
