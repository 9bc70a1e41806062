/** Computes the files of a new commit from those of its parent. These functions have no side effects. */
import { startHash } from '../../base/hash.ts';
import { type HubFile, maxFiles } from '../../hub-format/documents.ts';
import { isFilePath, type RepositoryPlace, revisionPrefix } from '../../hub-format/layout.ts';
import { maxKeyBytes } from '../../object/names.ts';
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

/** Returns the folders that contain the path, without a slash at the end. */
function foldersOf(path: string): string[] {
  const folders: string[] = [];
  for (let end = path.indexOf('/'); end >= 0; end = path.indexOf('/', end + 1)) folders.push(path.slice(0, end));
  return folders;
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

  /** Returns the new files, sorted by path. Throws if the changes do not fit the parent's files. */
  applyTo(parent: readonly HubFile[]): HubFile[] {
    const all = new Map(parent.map((file) => [file.path, { file, position: 0 }]));
    for (const [path, added] of this.#added) all.set(path, added);
    const folders = new Set(all.keys().flatMap(foldersOf));
    for (const [kind, existing] of [['file', all] as const, ['folder', folders] as const]) {
      const missing = this.#deleted[kind].keys().find((path) => !existing.has(path));
      // The Python client recognizes this sentence, and adds advice to it.
      if (missing !== undefined) throw hubError('EntryNotFound', `A ${kind} with this name doesn't exist: ${missing}`);
    }
    const kept = all.values().filter(({ file, position }) => position >= this.#deletedAt(file.path));
    const files = [...kept.map(({ file }) => file)].sort((left, right) => (left.path < right.path ? -1 : 1));
    checkTree(files);
    return files;
  }

  #deletedAt(path: string): number {
    const { file, folder } = this.#deleted;
    return Math.max(file.get(path) ?? 0, ...foldersOf(path).map((each) => folder.get(each) ?? 0));
  }
}

function checkTree(files: readonly HubFile[]): void {
  if (files.length > maxFiles)
    throw hubError('TooLarge', `A revision has at most ${maxFiles} files. Pack small files into archives`);
  const folders = new Set(files.flatMap(({ path }) => foldersOf(path)));
  const both = files.find(({ path }) => folders.has(path));
  if (both !== undefined)
    throw hubError('BadRequest', `${both.path} would be both a file and a folder. Delete one of them in this commit`);
}
