/** A file to upload or compare, with a check that it does not change meanwhile. */
import { type BigIntStats, constants } from 'node:fs';
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import type { S3StreamBody } from '../../../clients/s3/client.ts';
import { reasonOf } from '../../common/report-error.ts';
import { Directories, type Directory } from './directories.ts';
import { reliableStamp } from './file-stamps.ts';
import type { LocalFile } from './local-file.ts';

const chunkBytes = 2 ** 20;

type Origin = { readonly stamp: string | undefined; readonly directory: Directory };

export class SourceFile {
  readonly path: string;
  readonly bytes: number;
  /** A string that changes whenever the file is modified or replaced. */
  readonly version: string;
  /** The file's stamp before anything was read. Undefined if a later change might leave it the same. */
  readonly stamp: string | undefined;
  readonly #file: LocalFile;
  readonly #directory: Directory;
  readonly #inode: bigint;

  constructor(file: LocalFile, path: string, stats: BigIntStats, { stamp, directory }: Origin) {
    this.#directory = directory;
    this.#inode = stats.ino;
    this.#file = file;
    this.path = path;
    this.bytes = Number(stats.size);
    this.version = versionOf(stats);
    this.stamp = stamp;
  }

  /** Returns a request body with the bytes [from, to). Each attempt to send it reads the file again. */
  body(from: number, to: number): S3StreamBody {
    return { bytes: to - from, open: () => this.#read(from, to) };
  }

  /** Yields the bytes [from, to) to a caller that keeps none of them, because all pieces share their memory. */
  scan(from = 0, to = this.bytes): AsyncIterable<Uint8Array> {
    return this.#read(from, to, Buffer.allocUnsafe(Math.min(chunkBytes, to - from)));
  }

  /** Reads a small file, and closes it. */
  async take(): Promise<Uint8Array> {
    const content = Buffer.allocUnsafe(this.bytes);
    await this.#fill(content, 0);
    await this.expectUnchanged();
    await this[Symbol.asyncDispose]();
    return content;
  }

  async *#read(from: number, to: number, reused?: Uint8Array): AsyncGenerator<Uint8Array> {
    for (let at = from; at < to; at += chunkBytes) {
      const bytes = Math.min(chunkBytes, to - at);
      const piece = reused?.subarray(0, bytes) ?? Buffer.allocUnsafe(bytes);
      await this.#fill(piece, at);
      yield piece;
    }
  }

  async #fill(buffer: Uint8Array, position: number): Promise<void> {
    for (let done = 0; done < buffer.byteLength;) {
      const bytesRead = await this.#file.read(buffer.subarray(done), position + done);
      if (bytesRead === 0) throw this.#changed();
      done += bytesRead;
    }
  }

  /** A file that was replaced or deleted has not changed, because it is copied as it was when it was opened. */
  async expectUnchanged(): Promise<void> {
    const stats = await (this.#file.fd === -1 ? this.#directory.calls.stat(this.path) : this.#file.stat());
    const isSameFile = stats !== undefined && (this.#file.fd !== -1 || stats.ino === this.#inode);
    if (isSameFile && versionOf(stats) !== this.version) throw this.#changed();
  }

  #changed(): CopysetError {
    return new CopysetError('conflict', `${this.path} changed during the upload; run the command again`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#file[Symbol.asyncDispose]();
  }
}

/** A command that opens many files passes the same `directories` each time. */
export async function openSource(path: string, directories = new Directories()): Promise<SourceFile> {
  const directory = await directories.around(path);
  // Without O_NONBLOCK, opening a named pipe would wait for a writer.
  const file = await directory.open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch((cause: unknown) => {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${reasonOf(cause)}`, { cause });
  });
  try {
    const stats = await file.stat();
    if (stats.isFile())
      return new SourceFile(file, resolve(path), stats, {
        directory,
        stamp: reliableStamp(file, stats, directory),
      });
    const problem = stats.isDirectory() ? 'a directory; use -r' : 'not a regular file';
    throw new CopysetError('request.invalid', `${path} is ${problem}`);
  } catch (error) {
    await file[Symbol.asyncDispose]();
    throw error;
  }
}

/** The version of the file that has this path now. */
export async function versionAt(path: string): Promise<string> {
  return versionOf(await stat(path, { bigint: true }));
}

function versionOf({ size, mtimeNs, ino }: BigIntStats): string {
  return `${ino}-${size}-${mtimeNs}`;
}
