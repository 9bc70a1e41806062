/**
 * Maps objects to files in a local directory. Keys are untrusted input, so no key may escape the directory, and no two
 * keys may map to the same file.
 */
import { lstat, mkdir, mkdtemp, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError } from '../../../base/errors.ts';
import { reasonOf } from '../../common/report-error.ts';
import { syncDirectory } from './directories.ts';

const maxNameBytes = 255;
const maxDirectories = 10_000;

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
  readonly #links = new BoundedMap<string, Promise<string | undefined>>(maxDirectories);
  readonly #made = new BoundedMap<string, Promise<void>>(maxDirectories);

  constructor(root: string) {
    this.#root = root;
  }

  /** Reserves the file for a name, and returns its path. Throws if the name cannot have a file of its own. */
  async allocate(name: string): Promise<string> {
    const path = pathBelow(this.#root, name);
    const spellings = this.#allocated.getOrInsertComputed(folded(name), () => []);
    const twin = spellings.push(name) === 1 ? undefined : await this.#findTwin(name, spellings.slice(0, -1));
    if (twin !== undefined) {
      const message = `this file system takes "${name}" and "${twin}" for the same file; copy it to another directory`;
      throw new CopysetError('request.invalid', message);
    }
    const link = await this.#linkAt(dirname(name));
    if (link !== undefined)
      throw new CopysetError('request.invalid', `cannot write ${path} because of a symbolic link at ${link}`);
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
  makeParents(path: string): Promise<void> {
    return this.#make(resolve(dirname(path)));
  }

  /** A directory waits for its parent, so that it never counts as durable while another call still syncs that one. */
  #make(directory: string): Promise<void> {
    return this.#made.getOrInsertComputed(directory, () => this.#makeMissing(directory));
  }

  async #makeMissing(directory: string): Promise<void> {
    const parent = dirname(directory);
    try {
      if (parent !== directory) await this.#make(parent);
      if ((await stat(directory).catch(() => undefined))?.isDirectory()) return;
      await mkdir(directory, { recursive: true });
      await syncDirectory(parent);
    } catch (cause) {
      // What is in the way may be deleted later.
      this.#made.delete(directory);
      if (cause instanceof CopysetError) throw cause;
      const { code } = cause as NodeJS.ErrnoException;
      const isInTheWay = code === 'EEXIST' || code === 'ENOTDIR';
      const reason = isInTheWay ? 'a file is in the way; remove it and try again' : reasonOf(cause);
      throw new CopysetError('request.invalid', `cannot create ${directory}: ${reason}`, { cause });
    }
  }

  /** Returns the outermost symbolic link on the way to a folder, whose name is relative to the root. */
  #linkAt(folder: string): Promise<string | undefined> | undefined {
    if (folder === '.') return undefined;
    return this.#links.getOrInsertComputed(folder, async () => {
      const path = join(this.#root, folder);
      const isLink = (await lstat(path).catch(() => undefined))?.isSymbolicLink();
      return (await this.#linkAt(dirname(folder))) ?? (isLink ? path : undefined);
    });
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
