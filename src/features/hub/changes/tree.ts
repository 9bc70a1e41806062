/** Computes the files of a new commit from those of its parent. These functions have no side effects. */

import { type Computation, filtering, mapping } from '../../../base/async/computation.ts';
import { startHash } from '../../../base/hash/hash.ts';
import { type HubFile, type ListEntry, maxFiles } from '../../../contracts/hub/documents.ts';
import { isFilePath, type RepositoryPlace, revisionPrefix } from '../../../contracts/hub/layout.ts';
import { overlaying } from '../../../contracts/hub/lists.ts';
import { maxKeyBytes } from '../../../contracts/s3/names.ts';
import { hubError } from '../errors.ts';

/** Returns the id that Git gives a file with this content. */
export function blobId(content: Uint8Array): string {
  return startHash('sha1').update(`blob ${content.byteLength}\0`).update(content).digest('hex');
}

/** Throws unless a file of the repository can have this path. */
export function checkPath(place: RepositoryPlace, path: string): void {
  const shown = JSON.stringify(path.slice(0, 200));
  if (!isFilePath(path)) {
    const rule =
      'It must be relative, without backslashes or control characters, and no part may be empty, ., .. or .git';
    throw hubError('BadRequest', `The path ${shown} is not valid. ${rule}`);
  }
  const maxBytes = maxKeyBytes - revisionPrefix(place, '0'.repeat(40)).length;
  if (Buffer.byteLength(path) > maxBytes)
    throw hubError('BadRequest', `The path ${shown} is too long. In ${place.id}, a path has at most ${maxBytes} bytes`);
}

/** Returns the position of the first file whose path is not less than `path`. The list must be sorted by path. */
export function firstFrom(files: readonly HubFile[], path: string): number {
  let [low, high] = [0, files.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((files[middle] as HubFile).path < path) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The list must be sorted by path. */
export function fileIn(files: readonly HubFile[], path: string): HubFile | undefined {
  const file = files[firstFrom(files, path)];
  return file?.path === path ? file : undefined;
}

function filesBelow(files: readonly HubFile[], folder: string): HubFile[] {
  // The character `0` comes directly after the slash.
  return files.slice(firstFrom(files, `${folder}/`), firstFrom(files, `${folder}0`));
}

/** Whether any file is below the folder. The list must be sorted by path. */
export function hasFolder(files: readonly HubFile[], folder: string): boolean {
  return files[firstFrom(files, `${folder}/`)]?.path.startsWith(`${folder}/`) === true;
}

/** The changes of one commit. If several concern the same path, the last one applies. */
export class TreeChanges {
  /** The position of the last deletion of each path among all changes. */
  readonly #deleted = { file: new Map<string, number>(), folder: new Map<string, number>() };
  readonly #added = new Map<string, { readonly file: HubFile; readonly position: number }>();
  #count = 0;

  add(file: HubFile): void {
    this.#added.set(file.path, { file, position: ++this.#count });
  }

  delete(kind: 'file' | 'folder', path: string): void {
    this.#deleted[kind].set(path, ++this.#count);
  }

  /** Whether the parent's files and those that were added so far are more than `limit`, before any is deleted. */
  exceed(parent: readonly HubFile[], limit: number): boolean {
    if (this.#added.size > limit) return true;
    return parent.length + [...this.#added.keys()].filter((path) => !fileIn(parent, path)).length > limit;
  }

  /**
   * Returns the new files, and the entries that turn the parent's files into them. Both are sorted by path. Throws if
   * the changes do not fit the parent's files.
   */
  *applyTo(parent: readonly HubFile[]): Computation<{ files: HubFile[]; changes: ListEntry[] }> {
    const added = yield* sortingByPath(yield* mapping(this.#added.values(), ({ file }) => file));
    const all = yield* overlaying(parent, added);
    const gone = new Set<HubFile>();
    for (const kind of ['file', 'folder'] as const) {
      for (const [path, position] of this.#deleted[kind]) {
        const found = kind === 'folder' ? filesBelow(all, path) : [fileIn(all, path) ?? []].flat();
        // The Python client recognizes this sentence, and adds advice to it.
        if (found.length === 0) throw hubError('EntryNotFound', `A ${kind} with this name doesn't exist: ${path}`);
        yield* mapping(found, (file) => (this.#added.get(file.path)?.position ?? 0) < position && gone.add(file));
        yield;
      }
    }
    const files = gone.size === 0 ? all : yield* filtering(all, (file) => !gone.has(file));
    yield* checkingTree(files);
    const deletions = yield* mapping(
      yield* sortingByPath([...gone]),
      ({ path }) => ({ path, isDeleted: true }) as const,
    );
    return { files, changes: yield* overlaying<ListEntry>(added, deletions) };
  }
}

/** This is a merge sort, because the built-in sort cannot pause. No two files may have the same path. */
function* sortingByPath(files: HubFile[]): Computation<HubFile[]> {
  yield;
  if (files.length <= 256) return files.sort((left, right) => (left.path < right.path ? -1 : 1));
  const left = yield* sortingByPath(files.slice(0, files.length >> 1));
  return yield* overlaying(left, yield* sortingByPath(files.slice(files.length >> 1)));
}

function* checkingTree(files: readonly HubFile[]): Computation<void> {
  if (files.length > maxFiles)
    throw hubError('TooLarge', `A revision has at most ${maxFiles} files. Pack small files into archives`);
  let next = 0;
  // If any path begins with this one, the next one does. That test saves nearly all searches.
  const [both] = yield* filtering(
    files,
    ({ path }) => files[++next]?.path.startsWith(path) === true && hasFolder(files, path),
  );
  if (both !== undefined)
    throw hubError('BadRequest', `${both.path} would be both a file and a folder. Delete one of them in this commit`);
}
