/**
 * A target in a directory, which may be in HDFS. Each object is a file with the object's modification time.
 *
 * A file system has no conditional writes, so a deposed coordinator is locked out with directories:
 *
 * 1. Each user of the target has a working directory below `.copyset-target/ID`, and first deletes those of all others.
 * 2. A file is written in the working directory, announced in the catalog, and then renamed to its final name.
 * 3. A file is deleted by renaming it into the working directory, also after an announcement.
 *
 * A deposed coordinator cannot announce anything. If it has done so before, its rename fails after step 1.
 *
 * A target that moves to another site gets a new ID, and the new site deletes the directories of the former ones. A
 * site that has not heard of the move then misses its directory, and writes nothing more.
 */
import { posix } from 'node:path';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { Content } from '../../../clients/transfer/copy-version.ts';
import { isFileName } from '../../../clients/transfer/files.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { TargetRecord } from '../../../store/catalog/records/attachment.ts';
import type { Destination, Found, Write } from '../destination.ts';
import type { FileEntry, Files } from './files.ts';

const ownName = '.copyset-target';
/** An empty object whose key ends with a slash stands for a directory. */
const directory: Found = { origin: 'directory', etag: '' };

export class FileDestination implements Destination {
  readonly canEncrypt = false;
  readonly #files: Files;
  readonly #random: Random;
  readonly #hidesDecrypted: boolean;
  /** This directory also proves that the right file system is mounted. */
  readonly #home: string;
  readonly #formerIds: readonly string[];
  readonly #work: string;
  /** HDFS creates the missing parents of a new file, so deleted files go to a directory in which none is created. */
  readonly #trash: string;
  /** Renames share this lock. Removing directories takes all of it, because a rename may be about to use them. */
  readonly #tree = new Semaphore('directories of a target', 1024, Number.POSITIVE_INFINITY);

  constructor(files: Files, { id, formerIds = [], encrypted }: TargetRecord, random: Random) {
    this.#files = files;
    this.#random = random;
    this.#hidesDecrypted = encrypted !== undefined;
    this.#home = `${ownName}/${id}`;
    this.#formerIds = formerIds;
    this.#work = `${this.#home}/${newId<string>(random)}`;
    this.#trash = `${this.#work}/trash`;
  }

  async create(): Promise<void> {
    await this.#files.makeRoot();
    await this.#files.makeDirectory(this.#home);
  }

  async begin(): Promise<void> {
    await this.checkReachable();
    for (const id of this.#formerIds) await this.#files.removeAll(`${ownName}/${id}`);
    for (const name of await this.#files.list(this.#home)) await this.#files.removeAll(`${this.#home}/${name}`);
    await this.#files.makeDirectory(this.#trash);
  }

  async checkReachable(): Promise<void> {
    for (const path of [ownName, this.#home]) {
      if ((await this.#files.stat(path))?.kind === 'directory') continue;
      const advice =
        'unless another site has taken the target over, mount its disk on every node; ' +
        'if it was emptied on purpose, repeat `copyset target add`';
      throw new CopysetError('disk.not_found', `${this.#files.root}/${this.#home} is missing; ${advice}`);
    }
  }

  async checkWritable(): Promise<void> {
    await this.checkReachable();
    if ((await this.#files.stat(this.#trash)) === undefined)
      throw new CopysetError('conflict', 'another process has removed the working directory');
    const path = this.#newPath(this.#work);
    try {
      await this.#files.write(path, Uint8Array.of(0));
    } finally {
      await this.#files.removeAll(path).catch(throwIfBug);
    }
  }

  async find(key: string, content: Content | undefined): Promise<Found | undefined> {
    const isDirectory = key.endsWith('/') && (content?.version.bytes ?? 0) === 0;
    const path = isDirectory ? key.slice(0, -1) : key;
    const names = path.split('/');
    if (!isFileName(path, this.#files.forbidden) || names[0]?.toLowerCase() === ownName)
      return blocked('its key cannot be the name of a file');
    let entry: FileEntry | undefined;
    for (const at of names.keys()) {
      const step = names.slice(0, at + 1).join('/');
      entry = await this.#files.stat(step);
      if (entry === undefined) return undefined;
      const needed = isDirectory || step !== path ? 'directory' : 'file';
      if (entry.kind !== needed) return blocked(`${step} exists at the target, and is not a ${needed}`);
    }
    return isDirectory || entry === undefined ? directory : foundOf(entry);
  }

  async *list(prefix: string, parent = ''): AsyncIterable<string> {
    for (const name of (await this.#files.list(parent.slice(0, -1)).catch(unlessGoneOrDenied)) ?? []) {
      const path = parent + name;
      if (path === ownName || !(path.startsWith(prefix) || prefix.startsWith(`${path}/`))) continue;
      const entry = await this.#files.stat(path).catch(unlessGoneOrDenied);
      if (entry?.kind === 'directory') yield* this.list(prefix, `${path}/`);
      else if (entry?.kind === 'file' && path.startsWith(prefix)) yield path;
    }
  }

  async originOf({ name, version }: Content): Promise<string> {
    return (name.endsWith('/') ? directory : foundOf(version)).origin;
  }

  async write({ content, replaces, announce }: Write): Promise<Found> {
    const { name: key } = content;
    if (key.endsWith('/')) {
      await announce(directory.origin);
      await this.#tree.use(1, () => this.#files.makeDirectory(key.slice(0, -1)));
      return directory;
    }
    const temporary = this.#newPath(this.#work);
    try {
      const { encryption } = await content.source.describe(key, content.version);
      await this.#files.write(temporary, content, { isPrivate: this.#hidesDecrypted && encryption !== undefined });
      // The time is read back, because some file systems round it.
      const written = foundOf((await this.#files.stat(temporary)) ?? content.version);
      await announce(written.origin);
      using _ = await this.#tree.acquire(1);
      await this.#expect(key, replaces);
      if (replaces === undefined && key.includes('/')) await this.#files.makeDirectory(posix.dirname(key));
      await this.#files.rename(temporary, key);
      return written;
    } catch (error) {
      await this.#files.removeAll(temporary).catch(throwIfBug);
      throw error;
    }
  }

  async remove(key: string, found: Found | undefined, isInBucket: (key: string) => Promise<boolean>): Promise<void> {
    if (found !== undefined && !key.endsWith('/')) {
      const temporary = this.#newPath(this.#trash);
      await this.#expect(key, found);
      await this.#files.rename(key, temporary);
      await this.#files.removeAll(temporary);
    }
    const names = key.split('/').slice(0, -1);
    if (names.length === 0) return;
    using _ = await this.#tree.acquire(this.#tree.capacity);
    for (; names.length > 0; names.pop()) {
      const path = names.join('/');
      const entry = await this.#files.stat(path);
      if (entry === undefined) continue;
      if (entry.kind !== 'directory' || (await isInBucket(`${path}/`))) return;
      if (!(await this.#files.removeIfEmpty(path))) return;
    }
  }

  async abandonUpload(): Promise<void> {
    // Files are not written in parts.
  }

  [Symbol.dispose](): void {
    this.#files[Symbol.dispose]();
  }

  #newPath(parent: string): string {
    return `${parent}/${newId<string>(this.#random)}`;
  }

  async #expect(key: string, before: Found | undefined): Promise<void> {
    if ((await this.find(key, undefined))?.origin !== before?.origin)
      throw new CopysetError('precondition_failed', 'another program changed the file during the copy');
  }
}

/** A directory vanishes with its last file, and Copyset has not written to one such as `lost+found`. */
function unlessGoneOrDenied(error: unknown): undefined {
  if (!isCopysetError(error, 'not_found', 'disk.not_found', 'access.denied')) throw error;
  return undefined;
}

function foundOf({ bytes, modifiedAtMs }: Pick<FileEntry, 'bytes' | 'modifiedAtMs'>): Found {
  return { origin: `${bytes} ${modifiedAtMs}`, etag: '' };
}

function blocked(conflict: string): Found {
  return { origin: '', etag: '', conflict };
}
