import { compareBytes, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';

/** Matches a path that contains a zero byte, or a component that is empty, `.` or `..`. */
const invalidName = /(?:^|\/)\.{0,2}(?:\/|$)|\0/;

/** Joins `root` and `path`. Throws a `bug` error unless `path` follows the rules in disk.ts. */
export function absolutePath(root: string, path: string): string {
  if (path === '') return root;
  if (invalidName.test(path)) throw new CopysetError('bug', `invalid path: ${JSON.stringify(path)}`);
  return `${root}/${path}`;
}

/** Splits a path into its components. The root has no components. */
export function splitNames(path: string): string[] {
  return path === '' ? [] : path.split('/');
}

/** Splits a path into its parent directory and its last component. */
export function splitPath(path: string): { directory: string; name: string } {
  const at = path.lastIndexOf('/');
  return { directory: path.slice(0, Math.max(at, 0)), name: path.slice(at + 1) };
}

/** Compares names by their UTF-8 bytes, which is the order of directory listings. */
export function compareNames(left: string, right: string): number {
  let at = 0;
  while (at < left.length && left.charCodeAt(at) === right.charCodeAt(at)) at++;
  // A large disk has 160,000 names in one directory, so names that differ in an ASCII character are not encoded.
  const isAscii = left.charCodeAt(at) < 0x80 && right.charCodeAt(at) < 0x80;
  return isAscii ? left.charCodeAt(at) - right.charCodeAt(at) : compareBytes(utf8(left), utf8(right));
}
