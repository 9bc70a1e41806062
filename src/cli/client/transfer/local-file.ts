/**
 * Calls on local files. On a local file system, handing a short call to another thread costs several times as much as
 * the call, so it is made directly. Elsewhere each call may wait for a network, so many of them run in parallel.
 */
import fs, { type BigIntStats } from 'node:fs';
import { promisify } from 'node:util';
import type { Awaitable } from '../../../base/async/promises.ts';
import type { Permit } from '../../../base/async/semaphore.ts';
import { maxSmallBytes } from '../../../clients/s3/client.ts';

/** A status is undefined if the call fails. The work on that file then reports what is wrong. */
export type FileCalls = {
  open(path: string, flags: string | number, mode?: number): Awaitable<number>;
  close(fd: number): Awaitable<void>;
  read(fd: number, into: Uint8Array, position: number): Awaitable<number>;
  write(fd: number, bytes: Uint8Array, position: number): Awaitable<number>;
  fstat(fd: number): Awaitable<BigIntStats>;
  futimes(fd: number, accessSeconds: number, modificationSeconds: number): Awaitable<void>;
  stat(path: string): Awaitable<BigIntStats | undefined>;
  lstat(path: string): Awaitable<BigIntStats | undefined>;
};

const exact = { bigint: true, throwIfNoEntry: false } as const;
const [read, write, fstat] = [promisify(fs.read), promisify(fs.write), promisify(fs.fstat)];
const [fsync, fchown, fchmod] = [promisify(fs.fsync), promisify(fs.fchown), promisify(fs.fchmod)];

export const pooledCalls: FileCalls = {
  open: promisify(fs.open),
  close: promisify(fs.close),
  read: async (fd, into, position) => (await read(fd, into, 0, into.byteLength, position)).bytesRead,
  write: async (fd, bytes, position) => (await write(fd, bytes, 0, bytes.byteLength, position)).bytesWritten,
  fstat: (fd) => fstat(fd, { bigint: true }),
  futimes: promisify(fs.futimes),
  stat: (path) => fs.promises.stat(path, { bigint: true }).catch(() => undefined),
  lstat: (path) => fs.promises.lstat(path, { bigint: true }).catch(() => undefined),
};

export const directCalls: FileCalls = {
  open: fs.openSync,
  close: fs.closeSync,
  // Content is often not cached, and a disk is much faster with many reads at once.
  read: (fd, into, at) => pooledCalls.read(fd, into, at),
  write: (fd, data, at) =>
    data.byteLength <= maxSmallBytes ? fs.writeSync(fd, data, 0, data.length, at) : pooledCalls.write(fd, data, at),
  fstat: (fd) => fs.fstatSync(fd, { bigint: true }),
  futimes: fs.futimesSync,
  stat: (path) => unlessFailing(() => fs.statSync(path, exact)),
  lstat: (path) => unlessFailing(() => fs.lstatSync(path, exact)),
};

function unlessFailing<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}

/** An open file. Its methods reject with the errors of Node. */
export class LocalFile {
  readonly #calls: FileCalls;
  readonly #permit: Permit;
  readonly #running = new Set<Promise<unknown>>();
  #fd: number;

  constructor(fd: number, calls: FileCalls, permit: Permit) {
    this.#fd = fd;
    this.#calls = calls;
    this.#permit = permit;
  }

  /** It is -1 once the file is closed. */
  get fd(): number {
    return this.#fd;
  }

  /** Returns the number of bytes, which is 0 at the end of the file. */
  read(into: Uint8Array, position: number): Awaitable<number> {
    return this.#track(this.#calls.read(this.#fd, into, position));
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    for (let done = 0; done < bytes.byteLength;)
      done += await this.#track(this.#calls.write(this.#fd, bytes.subarray(done), position + done));
  }

  stat(): Awaitable<BigIntStats> {
    return this.#track(this.#calls.fstat(this.#fd));
  }

  setModified(atMs: number): Awaitable<void> {
    return this.#track(this.#calls.futimes(this.#fd, atMs / 1000, atMs / 1000));
  }

  async sync(): Promise<void> {
    await this.#track(fsync(this.#fd));
  }

  async chown(uid: number, gid: number): Promise<void> {
    await this.#track(fchown(this.#fd, uid, gid));
  }

  async chmod(mode: number): Promise<void> {
    await this.#track(fchmod(this.#fd, mode));
  }

  /**
   * Further calls do nothing. It waits for running calls, which could otherwise reach the next file with this number.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    const fd = this.#fd;
    if (fd === -1) return;
    this.#fd = -1;
    using _ = this.#permit;
    if (this.#running.size > 0) await Promise.allSettled(this.#running);
    await this.#calls.close(fd);
  }

  #track<T>(call: Awaitable<T>): Awaitable<T> {
    if (!(call instanceof Promise)) return call;
    this.#running.add(call);
    return call.finally(() => this.#running.delete(call));
  }
}
