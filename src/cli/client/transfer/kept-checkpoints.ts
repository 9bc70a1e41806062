/** Keeps copies from changing the files of a checkpoint that is marked to be kept in their target. */
import { readdir } from 'node:fs/promises';
import { resolve } from 'node:path';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import type { Transfer } from '../../../clients/transfer/transfer.ts';
import { isMark, markKey, marksFolder } from '../../../contracts/checkpoints/commit-keys.ts';
import { foldersAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { keptCheckpointOf } from './commits.ts';
import type { Directories } from './directories.ts';

type Compared = Transfer & { readonly isSame: () => Promise<boolean> };

const maxRememberedFolders = 10_000;

/** All targets must be in one bucket, or all local. Only a folder in which an object changes costs a request. */
export class KeptCheckpoints {
  readonly #client: S3Client;
  readonly #directories: Directories;
  readonly #marks = new BoundedMap<string, Promise<string[]>>(maxRememberedFolders);
  /** A mark that this copy brings along is meant for the files that follow it, and not for those that they replace. */
  readonly #brought = new Set<string>();

  constructor(client: S3Client, directories: Directories) {
    this.#client = client;
    this.#directories = directories;
  }

  /**
   * Makes the transfer's comparison reject with `conflict` if it would change a kept file. The comparison also runs in
   * a dry run, and before an old last file is deleted. `target` is the object or the local path.
   */
  guard(transfer: Compared, target: S3Path | string): Transfer {
    const isLocal = typeof target === 'string';
    const key = isLocal ? resolve(target).slice(1) : target.key;
    const isUnchanged = async () => {
      if (await transfer.isUnchanged?.()) return true;
      if (
        !(await (isLocal
          ? (await this.#directories.around(target)).calls.stat(target)
          : transfer.replaces?.().catch(unlessSealed)))
      ) {
        if (isMark(key)) this.#brought.add(key);
        return false;
      }
      const marks = await this.#marksAround(key, (folder) =>
        isLocal ? localMarks(folder) : this.#remoteMarks(target.bucket, folder),
      );
      const kept = keptCheckpointOf(key, (mark) => marks.includes(mark) && !this.#brought.has(mark));
      if (kept === undefined || (transfer.isUnchanged === undefined && (await transfer.isSame()))) return false;
      const url = isLocal ? `/${kept}` : printS3Location({ ...target, key: kept });
      const unmark = isLocal ? cmd`rm ${markKey(url)}` : cmd`copyset checkpoint keep ${url} --off`;
      const problem = `not replaced, because ${url} is marked to be kept`;
      throw new CopysetError('conflict', `${problem}; copy to another place, or give it up with ${unmark}`);
    };
    return { ...transfer, isUnchanged };
  }

  async #marksAround(key: string, list: (folder: string) => Promise<string[]>): Promise<string[]> {
    const marks = foldersAround(key).map((run) => this.#marks.getOrInsertComputed(run, () => list(run + marksFolder)));
    return (await Promise.all(marks)).flat();
  }

  async #remoteMarks(bucket: string, prefix: string): Promise<string[]> {
    // A key for one prefix may not list the folders above it.
    const pages = await Array.fromAsync(this.#client.list(bucket, { prefix })).catch(unlessDenied);
    return (pages ?? []).flatMap(({ objects }) => objects.map((object) => object.key));
  }
}

/** Most folders have no marks, and the user may be unable to read those above the target. */
async function localMarks(folder: string): Promise<string[]> {
  return (await readdir(`/${folder}`).catch(() => [])).map((name) => folder + name);
}

/** HEAD gets the status 400 for an object that exists, but is encrypted with a client's key (SSE-C). */
function unlessSealed(error: unknown): true {
  if (!isCopysetError(error) || error.details.status !== 400) throw error;
  return true;
}
