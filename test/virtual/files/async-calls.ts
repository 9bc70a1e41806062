/**
 * The promises, callbacks and streams of `node:fs`. A call takes a seeded time, and has its effect at the end. It uses
 * its buffers only then, which exposes a program that reuses them too early.
 */
import type { PathLike } from 'node:fs';
import { createInterface } from 'node:readline';
import { type Callback, callBack } from '../callback.ts';
import { absolute, type CallName, call, callNames } from './calls.ts';
import { descriptors } from './descriptors.ts';
import { diskAt, rootDisk } from './disk.ts';
import { isRealPath, realFs } from './real.ts';

const usualMs = { sync: 3, other: 0.2 };

function later(name: CallName, file: unknown, ...rest: unknown[]): Promise<unknown> {
  // `doctor --report` reads all sources. With an event for each, a stray file among them would change the run.
  if (typeof file !== 'number' && isRealPath(absolute(file))) return Promise.try(call, name, file, ...rest);
  return new Promise((resolve, reject) => {
    const descriptor = typeof file === 'number' ? descriptors.get(file) : undefined;
    const disk = typeof file === 'number' ? (descriptor?.inode.disk ?? rootDisk()) : diskAt(absolute(file));
    const completeSync = name === 'fsyncSync' || name === 'fdatasyncSync' ? descriptor?.beginSync() : undefined;
    disk.schedule(completeSync ? usualMs.sync : usualMs.other, () => {
      try {
        resolve(completeSync ? completeSync() : call(name, file, ...rest));
      } catch (error) {
        reject(error);
      }
    });
  });
}

type Data = string | Uint8Array | Iterable<string | Uint8Array> | AsyncIterable<string | Uint8Array>;

class FileHandle {
  fd: number;
  readonly #running = new Set<Promise<unknown>>();
  #closing: Promise<unknown> | undefined;

  constructor(fd: number) {
    this.fd = fd;
  }

  readonly chmod = this.#method('fchmodSync');
  readonly chown = this.#method('fchownSync');
  readonly datasync = this.#method('fdatasyncSync');
  readonly readFile = this.#method('readFileSync');
  readonly stat = this.#method('fstatSync');
  readonly sync = this.#method('fsyncSync');
  readonly truncate = this.#method('ftruncateSync');
  readonly utimes = this.#method('futimesSync');
  readonly appendFile = this.writeFile.bind(this);

  async read(buffer: Uint8Array, ...span: unknown[]) {
    return { buffer, bytesRead: await this.#method('readSync')(buffer, ...span) };
  }

  async write(buffer: string | Uint8Array, ...span: unknown[]) {
    return { buffer, bytesWritten: await this.#method('writeSync')(buffer, ...span) };
  }

  async writev(buffers: readonly Uint8Array[], position?: number) {
    return { buffers, bytesWritten: await this.#method('writevSync')(buffers, position) };
  }

  async writeFile(data: Data, options?: unknown): Promise<void> {
    const pieces = typeof data === 'string' || data instanceof Uint8Array ? [data] : data;
    for await (const piece of pieces) await this.#method('writeFileSync')(piece, options);
  }

  readLines(): AsyncIterable<string> {
    return createInterface({ input: streams.createReadStream('', { fd: this.fd, autoClose: false }) });
  }

  /** Like Node, it waits for the calls that have begun. */
  async close(): Promise<void> {
    const { fd } = this;
    this.fd = -1;
    this.#closing ??= Promise.allSettled(this.#running).then(() => later('closeSync', fd));
    await this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #method(name: CallName): (...args: unknown[]) => Promise<unknown> {
    return (...args) => {
      const running = later(name, this.fd, ...args).finally(() => this.#running.delete(running));
      this.#running.add(running);
      return running;
    };
  }
}

async function open(path: PathLike, ...rest: unknown[]): Promise<FileHandle> {
  return new FileHandle((await later('openSync', path, ...rest)) as number);
}

/** Writing takes several steps, so a kill can leave the file empty. */
async function writeFile(path: PathLike, data: Data, options?: { flag?: string; mode?: number }): Promise<void> {
  await using file = await open(path, options?.flag ?? 'w', options?.mode);
  await file.writeFile(data, options);
}

async function* glob(pattern: string, options: { cwd?: string } = {}): AsyncGenerator<string> {
  if (!isRealPath(absolute(options.cwd ?? pattern)))
    throw new Error('The simulation has `glob` only for real folders.');
  yield* realFs.globSync(pattern, options).sort();
}

function withCallback(name: CallName) {
  return (file: unknown, ...rest: unknown[]): void => {
    const done = rest.pop() as Callback;
    callBack(done, async () => [await later(name, file, ...rest), rest[0]]);
  };
}

function versionsOf(make: (name: CallName) => unknown): Record<string, unknown> {
  const names = callNames.filter((name) => name !== 'existsSync');
  return Object.fromEntries(names.map((name) => [name.replace(/Sync$/, ''), make(name)]));
}

export const callbacks = versionsOf(withCallback);
export const promises = { ...versionsOf((name) => later.bind(undefined, name)), open, writeFile, glob };

function streamOptions(given: string | object | undefined): object {
  return { ...(typeof given === 'string' ? { encoding: given } : given), fs: callbacks };
}

export const streams = {
  createReadStream: (path: PathLike, options?: string | object) =>
    realFs.createReadStream(path, streamOptions(options)),
  createWriteStream: (path: PathLike, options?: string | object) =>
    realFs.createWriteStream(path, streamOptions(options)),
};
