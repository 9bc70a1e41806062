/** Reads the files of this working tree or of a commit in the same way. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { root } from '../../process.ts';

/** Paths are relative to the root of the repository. */
export type Sources = {
  /** Returns undefined if there is no such file. */
  readonly read: (path: string) => string | undefined;
  /** Returns the names in a folder, or none if it is missing. */
  readonly list: (folder: string) => readonly string[];
};

export const workingTree: Sources = {
  read: (path) => (existsSync(root + path) ? readFileSync(root + path, 'utf8') : undefined),
  list: (folder) => (existsSync(root + folder) ? readdirSync(root + folder) : []),
};

/** Throws if this clone lacks the commit. */
export function sourcesAt(commit: string): Sources {
  const git = (...args: string[]) => execFileSync('git', args, { cwd: root, encoding: 'utf8', maxBuffer: 2 ** 26 });
  const paths = git('ls-tree', '-r', '-z', '--name-only', commit).split('\0');
  return {
    read: (path) => (paths.includes(path) ? git('cat-file', 'blob', `${commit}:${path}`) : undefined),
    list: (folder) => paths.flatMap((path) => (path.startsWith(`${folder}/`) ? path.slice(folder.length + 1) : [])),
  };
}
