/**
 * A *last file* tells programs such as Spark and PyTorch's DCP that its folder is complete, with all subfolders. So it
 * is written after the rest of that folder, is held back if any of that has failed, and is deleted first.
 */

/** If a folder has several of them, they are written in this order. */
const lastNames = ['.metadata', 'meta.pt', 'commit_success.txt', '_SUCCESS'];

function placeOf(key: string): number {
  return lastNames.indexOf(key.slice(key.lastIndexOf('/') + 1));
}

export function isLastFile(key: string): boolean {
  return placeOf(key) >= 0;
}

/** Last files may be written by ascending rank. Deeper ones come first. */
export function rankOf(lastFile: string): number {
  return placeOf(lastFile) - lastFile.split('/').length * lastNames.length;
}

/** Returns the folder that contains a file or another folder. The root is the empty text. */
export function parentFolder(path: string): string {
  return path.slice(0, path.lastIndexOf('/', path.length - 2) + 1);
}

/** Returns the folders that contain a file, from the root inward. A folder marker belongs to none. */
export function foldersAround(key: string): string[] {
  return key.endsWith('/') ? [] : ['', ...key.matchAll(/\//g).map(({ index }) => key.slice(0, index + 1))];
}

/** Returns all keys at which a last file would vouch for this file, in the order in which they must be deleted. */
export function lastFilesAround(key: string): string[] {
  const keys = foldersAround(key).flatMap((folder) => lastNames.map((name) => folder + name).reverse());
  return isLastFile(key) ? keys.slice(0, keys.indexOf(key)) : keys;
}
