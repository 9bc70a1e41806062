/**
 * Until an exported file is complete in HDFS, it has a temporary name. An export that is killed leaves such files
 * behind. Imports ignore them, and the next export of the same object deletes them.
 */
import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { throwIfBug } from '../../base/errors.ts';
import type { WebHdfs } from '../../clients/webhdfs/webhdfs.ts';

/**
 * Returns the temporary name for `file`, which is a path relative to the export's target. During the upload, the HDFS
 * client also appends `.ID.tmp` to this name.
 */
export function unfinishedName(file: string): string {
  return `.copyset-${createHash('md5').update(file).digest('hex')}.part`;
}

export function isUnfinished(name: string): boolean {
  return /^\.copyset-[0-9a-f]{32}\.part(\.[0-9a-f]{16}\.tmp)?$/.test(name);
}

/** In a sorted listing, this name comes after the names of all unfinished files. */
const endOfUnfinished = '.copyset.';

export class UnfinishedFiles {
  readonly #client: WebHdfs;
  /** For each directory, the unfinished files that existed before this export first wrote to it. */
  readonly #earlier = new Map<string, Promise<readonly string[]>>();

  constructor(client: WebHdfs) {
    this.#client = client;
  }

  /** Deletes the leftovers of earlier attempts to export one file. `path` is the file's temporary path. */
  async remove(path: string): Promise<void> {
    const directory = posix.dirname(path);
    const earlier = this.#earlier.get(directory) ?? this.#list(directory);
    this.#earlier.set(directory, earlier);
    for (const each of await earlier) if (each.startsWith(path)) await this.#client.delete(each).catch(throwIfBug);
  }

  async #list(directory: string): Promise<readonly string[]> {
    const paths: string[] = [];
    try {
      for await (const entries of this.#client.list(directory)) {
        for (const { name } of entries) if (isUnfinished(name)) paths.push(posix.join(directory, name));
        if ((entries.at(-1)?.name ?? '') > endOfUnfinished) break;
      }
    } catch (error) {
      // A failed listing is ignored, because the directory may not exist yet or may be write-only.
      throwIfBug(error);
    }
    return paths;
  }
}
