/** The files of a local directory, as source and as target of transfers. */
import { mkdir, readdir, realpath, stat } from 'node:fs/promises';
import { dirname, join, resolve, sep } from 'node:path';
import { CopysetError } from '../../base/errors.ts';

/** `name` is relative to the directory, with slashes, and becomes the end of a key. */
export type LocalFile = { readonly path: string; readonly name: string; readonly bytes: number };

/**
 * Lists the files of a directory, sorted by name. A symbolic link to a file counts as the file: model caches, such as
 * the one of Hugging Face, consist of links. Links to directories can lead in circles. `onSkipped` is called for them,
 * for links to nothing, sockets and devices.
 */
export async function* localFiles(
  root: string,
  onSkipped: (path: string) => void,
  below = '',
): AsyncGenerator<LocalFile> {
  for (const entry of await entriesOf(join(root, below))) {
    const name = below === '' ? entry.name : `${below}/${entry.name}`;
    const path = join(root, name);
    if (entry.isDirectory()) yield* localFiles(root, onSkipped, name);
    else {
      const stats = await stat(path).catch(() => undefined); // it was just deleted, or the link leads nowhere
      if (stats?.isFile()) yield { path, name: checked(name, path), bytes: stats.size };
      else onSkipped(path);
    }
  }
}

async function entriesOf(directory: string) {
  try {
    const entries = await readdir(directory, { withFileTypes: true });
    return entries.toSorted((left, right) => (left.name < right.name ? -1 : 1));
  } catch (cause) {
    throw new CopysetError('request.invalid', `cannot read ${directory}: ${(cause as Error).message}`, { cause });
  }
}

/** Node replaces bytes that are not valid UTF-8 with U+FFFD. */
function checked(name: string, path: string): string {
  if (name.includes('\uFFFD')) throw new CopysetError('request.invalid', `the name of ${path} is not valid UTF-8`);
  return name;
}

const maxNameBytes = 255;

/**
 * The path of an object below a directory; `relativeKey` is what follows the prefix. Rejects keys that would lead
 * outside, or to the same file as another key.
 */
export function pathBelow(directory: string, relativeKey: string): string {
  const names = relativeKey.split('/');
  const problem = names.map(problemOf).find((each) => each !== undefined);
  if (problem !== undefined)
    throw new CopysetError(
      'request.invalid',
      `the key "${relativeKey}" cannot be stored as a file in ${directory}: ${problem}`,
    );
  return join(directory, ...names);
}

function problemOf(name: string): string | undefined {
  if (name === '') return 'it starts or ends with a slash, or has two in a row';
  if (name === '.' || name === '..') return `it contains "${name}" as a directory`;
  if (name.includes('\0')) return 'it contains NUL';
  return Buffer.byteLength(name) > maxNameBytes ? `a name in it is longer than ${maxNameBytes} bytes` : undefined;
}

/** Creates the parent directories of a path. Fails if a symbolic link leads outside `directory`. */
export async function makeParents(directory: string, path: string): Promise<void> {
  const parent = dirname(path);
  try {
    await mkdir(parent, { recursive: true });
    const [root, real] = await Promise.all([realpath(directory), realpath(parent)]);
    if (real === root || real.startsWith(root.endsWith(sep) ? root : root + sep)) return;
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const reason = code === 'EEXIST' || code === 'ENOTDIR' ? 'a file is in the way; remove it and try again' : message;
    throw new CopysetError('request.invalid', `cannot create ${parent}: ${reason}`, { cause });
  }
  throw new CopysetError(
    'request.invalid',
    `${resolve(path)} would be outside of ${directory} because of a symbolic link`,
  );
}
