/** Remembers interrupted uploads on this machine, so that they can resume without resending finished parts. */
import { createHash } from 'node:crypto';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { CopysetError } from '../../base/errors.ts';

export type UploadState = {
  readonly uploadId: string;
  /** The version of the source, which changes whenever its content changes. */
  readonly version: string;
  readonly partBytes: number;
};

/** Identifies an upload by source and target. */
export type UploadName = {
  readonly endpoint: string;
  readonly bucket: string;
  readonly key: string;
  readonly path: string;
};

/** The store completes an upload only under the lock with which it began, so that lock is part of its version. */
export function withFence(version: string, fence: string | undefined): string {
  return fence === undefined ? version : `${version} ${fence}`;
}

export function defaultStateDirectory(): string {
  return join(homedir(), '.local/state/copyset');
}

export class UploadStates {
  readonly #directory: string;

  constructor(directory: string | undefined) {
    this.#directory = directory ?? join(defaultStateDirectory(), 'uploads');
  }

  /** Returns the state of an interrupted upload, or undefined if there is no such upload or its state is corrupt. */
  async find(name: UploadName): Promise<UploadState | undefined> {
    try {
      return validateState(JSON.parse(await readFile(this.#pathOf(name), 'utf8')) as Partial<UploadState>);
    } catch (error) {
      if (error instanceof SyntaxError || (error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw this.#failure(error);
    }
  }

  async keep(name: UploadName, state: UploadState): Promise<void> {
    const path = this.#pathOf(name);
    const fresh = `${path}.${process.pid}`;
    try {
      await mkdir(this.#directory, { recursive: true, mode: 0o700 });
      await writeFile(fresh, JSON.stringify(state), { mode: 0o600 });
      await rename(fresh, path);
    } catch (error) {
      throw this.#failure(error);
    }
  }

  async forget(name: UploadName): Promise<void> {
    await rm(this.#pathOf(name), { force: true });
  }

  #pathOf({ endpoint, bucket, key, path }: UploadName): string {
    const name = createHash('sha256')
      .update(JSON.stringify([endpoint, bucket, key, path]))
      .digest('hex');
    return join(this.#directory, `${name}.json`);
  }

  #failure(cause: unknown): CopysetError {
    const reason = cause instanceof Error ? cause.message : String(cause);
    const message = `cannot save uploads in ${this.#directory}: ${reason}; use another directory with --state-dir`;
    return new CopysetError('request.invalid', message, { cause });
  }
}

function validateState({ uploadId, version, partBytes }: Partial<UploadState>): UploadState | undefined {
  const isWhole = typeof uploadId === 'string' && typeof version === 'string' && typeof partBytes === 'number';
  return isWhole ? { uploadId, version, partBytes } : undefined;
}
