/**
 * Maps objects to files in a local directory. Keys are untrusted input, so no key may escape the directory, and no two
 * keys may map to the same file.
 */
import { lstat, mkdir, mkdtemp, open, rm, stat } from 'node:fs/promises';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { reasonOf } from '../../common/report-error.ts';

const maxNameBytes = 255;

/** The path of an object below a directory; `relativeKey` is what follows the prefix. */
export function pathBelow(directory: string, relativeKey: string): string {
  const names = relativeKey.split('/');
  const problem = names.map(problemOf).find((each) => each !== undefined);
  if (problem !== undefined)
    throw new CopysetError(
      'request.invalid',
      `the key "${relativeKey}" cannot be stored as a file in ${directory}: ${problem}; ` +
        'copy this object alone, and give the file another name',
    );
  return join(directory, ...names);
}

function problemOf(name: string): string | undefined {
  if (name === '') return 'it starts or ends with a slash, or has two in a row';
  if (name === '.' || name === '..') return `it contains "${name}" as a directory`;
  if (name.includes('\0')) return 'it contains NUL';
  return Buffer.byteLength(name) > maxNameBytes ? `a name in it is longer than ${maxNameBytes} bytes` : undefined;
}

export class TargetDirectory {
  readonly #root: string;
  /** The allocated names, grouped by their case-folded and Unicode-normalized spelling. */
  readonly #allocated = new Map<string, string[]>();

  constructor(root: string) {
    this.#root = root;
  }

  /** Reserves the file for a name, and returns its path. Throws if the name cannot have a file of its own. */
  async allocate(name: string): Promise<string> {
    const path = pathBelow(this.#root, name);
    const earlier = this.#allocated.get(folded(name)) ?? [];
    this.#allocated.set(folded(name), [...earlier, name]);
    const twin = await this.#findTwin(name, earlier);
    if (twin !== undefined) {
      const message = `this file system takes "${name}" and "${twin}" for the same file; copy it to another directory`;
      throw new CopysetError('request.invalid', message);
    }
    for (const parent of this.#parentsOf(path)) {
      if ((await lstat(parent).catch(() => undefined))?.isSymbolicLink())
        throw new CopysetError('request.invalid', `cannot write ${path} because of a symbolic link at ${parent}`);
    }
    return path;
  }

  /** Whether this file was allocated, perhaps with another spelling. */
  async isAllocated(name: string): Promise<boolean> {
    const allocated = this.#allocated.get(folded(name)) ?? [];
    return allocated.includes(name) || (await this.#findTwin(name, allocated)) !== undefined;
  }

  /**
   * Creates the directories above a path. The new directories are synced to disk, because `mv` deletes the object
   * afterwards.
   */
  async makeParents(path: string): Promise<void> {
    const parent = resolve(dirname(path));
    try {
      const first = await mkdir(parent, { recursive: true });
      for (let made = parent; first !== undefined && made.startsWith(first); made = dirname(made))
        await syncDirectory(dirname(made));
    } catch (cause) {
      const { code } = cause as NodeJS.ErrnoException;
      const isInTheWay = code === 'EEXIST' || code === 'ENOTDIR';
      const reason = isInTheWay ? 'a file is in the way; remove it and try again' : reasonOf(cause);
      throw new CopysetError('request.invalid', `cannot create ${parent}: ${reason}`, { cause });
    }
  }

  #parentsOf(path: string): string[] {
    const names = relative(this.#root, path).split(sep).slice(0, -1);
    return names.map((_, at) => join(this.#root, ...names.slice(0, at + 1)));
  }

  /**
   * Returns the name in `others` that the file system treats as the same file as `name`, if any. Only an experiment can
   * show whether a file system distinguishes two spellings. On macOS, it usually does not.
   */
  async #findTwin(name: string, others: readonly string[]): Promise<string | undefined> {
    if (others.length === 0) return undefined;
    let existing = resolve(this.#root);
    while (!(await exists(existing))) existing = dirname(existing);
    const trial = await mkdtemp(join(existing, '.copyset-'));
    try {
      await mkdir(join(trial, name), { recursive: true });
      for (const other of others) if (await exists(join(trial, other))) return other;
      return undefined;
    } finally {
      await rm(trial, { recursive: true });
    }
  }
}

function folded(name: string): string {
  return name.normalize('NFD').toUpperCase().toLowerCase();
}

async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => undefined)) !== undefined;
}

/** Makes the names in a directory durable. */
export async function syncDirectory(path: string): Promise<void> {
  await using directory = await open(path);
  await directory.sync();
}
