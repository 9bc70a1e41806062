/** What the files of a directory share during one command, so that the directory is examined and synced less often. */
import { open, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { once } from '../../../base/collections/memoize.ts';
import { type FileSystem, fileSystemOf } from './file-systems.ts';
import { directCalls, type FileCalls, LocalFile, pooledCalls } from './local-file.ts';
import { refuseStoreFiles } from './store-files.ts';

const maxDirectories = 10_000;
/** Each of up to 64 large downloads may need two files at once. */
const maxOpenFiles = 256;
const maxWaitingOpens = 2 ** 14;

export class Directories {
  readonly #known = new BoundedMap<string, Promise<Directory>>(maxDirectories);
  readonly #descriptors = new Semaphore('open files', maxOpenFiles, maxWaitingOpens);

  /** Returns the directory that contains a path. It need not exist. */
  around(path: string): Promise<Directory> {
    return this.#known.getOrInsertComputed(dirname(path), (directory) => this.#examine(directory));
  }

  async #examine(path: string): Promise<Directory> {
    try {
      const [fileSystem, { dev }] = await Promise.all([fileSystemOf(path), stat(path, { bigint: true })]);
      return new Directory(path, { fileSystem, device: dev }, this.#descriptors);
    } catch {
      // A missing directory will be on the file system of its parent.
      const unknown = { fileSystem: 'other', device: -1n } as const;
      return new Directory(path, path === dirname(path) ? unknown : await this.around(path), this.#descriptors);
    }
  }
}

export class Directory {
  readonly fileSystem: FileSystem;
  readonly device: bigint;
  readonly isLocal: boolean;
  readonly calls: FileCalls;
  /** Rejects if the directory belongs to a store. */
  readonly refuseStoreFiles: () => Promise<void>;
  readonly #path: string;
  readonly #descriptors: Semaphore;
  #lastSync: Promise<unknown> = Promise.resolve();
  #nextSync: Promise<void> | undefined;

  constructor(path: string, { fileSystem, device }: Pick<Directory, 'fileSystem' | 'device'>, descriptors: Semaphore) {
    this.fileSystem = fileSystem;
    this.device = device;
    this.isLocal = fileSystem === 'disk' || fileSystem === 'memory';
    this.calls = this.isLocal ? directCalls : pooledCalls;
    this.refuseStoreFiles = once(() => refuseStoreFiles(path));
    this.#path = path;
    this.#descriptors = descriptors;
  }

  /** Waits while the command has many files open. Rejects with the errors of Node. */
  async open(path: string, flags: string | number, mode?: number): Promise<LocalFile> {
    const permit = this.#descriptors.tryAcquire() ?? (await this.#descriptors.acquire());
    try {
      return new LocalFile(await this.calls.open(path, flags, mode), this.calls, permit);
    } catch (error) {
      permit.release();
      throw error;
    }
  }

  /** Makes the names durable that the directory has now. Callers that arrive during a sync share the next one. */
  sync(): Promise<void> {
    if (this.#nextSync !== undefined) return this.#nextSync;
    const next = this.#lastSync.then(() => {
      this.#nextSync = undefined;
      return syncDirectory(this.#path);
    });
    this.#nextSync = next;
    this.#lastSync = next.catch(() => undefined);
    return next;
  }
}

/** Makes the names in a directory durable. */
export async function syncDirectory(path: string): Promise<void> {
  await using directory = await open(path);
  await directory.sync();
}
