/** A file to upload, with a check that it does not change during the upload. */
import { constants, type FileHandle, open, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import type { S3StreamBody } from '../../../clients/s3/client.ts';
import { reasonOf } from '../../common/report-error.ts';

const chunkBytes = 2 ** 20;

export class SourceFile {
  readonly path: string;
  readonly bytes: number;
  /** A string that changes whenever the file is modified or replaced. */
  readonly version: string;
  readonly #file: FileHandle;

  constructor(file: FileHandle, path: string, stats: { readonly size: bigint; readonly version: string }) {
    this.#file = file;
    this.path = path;
    this.bytes = Number(stats.size);
    this.version = stats.version;
  }

  /** Returns a request body with the bytes [from, to). Each attempt to send it reads the file again. */
  body(from: number, to: number): S3StreamBody {
    return { bytes: to - from, open: () => this.#read(from, to) };
  }

  async *#read(from: number, to: number): AsyncGenerator<Uint8Array> {
    for (let at = from; at < to;) {
      const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, to - at));
      const { bytesRead } = await this.#file.read(buffer, 0, buffer.byteLength, at);
      if (bytesRead === 0) throw this.#changed();
      at += bytesRead;
      yield buffer.subarray(0, bytesRead);
    }
  }

  async expectUnchanged(): Promise<void> {
    if (versionOf(await this.#file.stat({ bigint: true })) !== this.version) throw this.#changed();
  }

  #changed(): CopysetError {
    return new CopysetError('conflict', `${this.path} changed during the upload; run the command again`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#file.close();
  }
}

export async function openSource(path: string): Promise<SourceFile> {
  // Without O_NONBLOCK, opening a named pipe would wait for a writer.
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK).catch((cause: unknown) => {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${reasonOf(cause)}`, { cause });
  });
  const stats = await file.stat({ bigint: true });
  if (stats.isFile()) return new SourceFile(file, resolve(path), { size: stats.size, version: versionOf(stats) });
  await file.close();
  const problem = stats.isDirectory() ? 'a directory; use -r' : 'not a regular file';
  throw new CopysetError('request.invalid', `${path} is ${problem}`);
}

/** The version of the file that has this path now. */
export async function versionAt(path: string): Promise<string> {
  return versionOf(await stat(path, { bigint: true }));
}

type FileStats = { readonly size: bigint; readonly mtimeNs: bigint; readonly ino: bigint };

function versionOf({ size, mtimeNs, ino }: FileStats): string {
  return `${ino}-${size}-${mtimeNs}`;
}
