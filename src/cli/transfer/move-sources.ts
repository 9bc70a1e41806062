/** Deletes the sources of `mv` after they were copied. A source that has changed since then is not deleted. */

import { realpath, unlink } from 'node:fs/promises';
import { CopysetError, isCopysetError, throwIfBug } from '../../base/errors.ts';
import type { S3Client, S3Path } from '../../clients/s3/client.ts';
import { checksumOf, isSameChecksum } from '../../clients/transfer/checksums.ts';
import { unlessMissingOrDenied } from '../../clients/transfer/uploaded-parts.ts';
import { localFiles } from './local-files.ts';
import { nameFilter } from './name-filter.ts';
import { versionAt } from './source-file.ts';

/**
 * Deletes an object if it still has `etag`, the ETag of the copied content. An endpoint that ignores `If-Match` deletes
 * the object even if it has changed.
 */
export async function deleteMovedObject(client: S3Client, path: S3Path, etag: string): Promise<void> {
  try {
    await client.delete(path, { ifMatch: etag });
  } catch (error) {
    if (!isCopysetError(error, 'precondition_failed', 'not_found')) throw error;
    const now = await client.head(path).catch(unlessMissingOrDenied);
    // If the object is gone, an earlier attempt deleted it and only the response was lost.
    if (now !== undefined) throw changedMeanwhile();
  }
}

/**
 * Whether reading the object yields this content. A stored checksum would not show that its data has been lost. `mv`
 * asks this about the shards that an interrupted move has left, because writing them again would change the checkpoint.
 */
export async function readsAs(
  client: S3Client,
  path: S3Path & { readonly etag: string },
  content: AsyncIterable<Uint8Array>,
): Promise<boolean> {
  const expected = await checksumOf('sha256', content);
  try {
    const { chunks } = await client.get(path, { ifMatch: path.etag });
    return isSameChecksum(expected, await checksumOf('sha256', chunks));
  } catch (error) {
    throwIfBug(error);
    return false;
  }
}

/** Deletes a file if it still has `version`, the version that was uploaded. */
export async function deleteMovedFile(path: string, version: string): Promise<void> {
  if ((await versionAt(path)) !== version) throw changedMeanwhile();
  await unlink(path);
}

function changedMeanwhile(): CopysetError {
  return new CopysetError('conflict', 'it changed after it was copied, so it was kept; run the command again');
}

type MovedFile = { readonly path: string; readonly version: string };

/**
 * Deletes the files of a directory that is being moved. Deleting a file would break links to it that have not been
 * copied yet. Links and their targets are therefore deleted at the end, and only if everything was copied.
 */
export class MovedFiles {
  readonly #root: string;
  #linked: Promise<ReadonlySet<string>> | undefined;
  readonly #postponed: MovedFile[] = [];

  constructor(root: string) {
    this.#root = root;
  }

  /** If there are links, all files of checkpoints wait, so that they are deleted in the order of these calls. */
  async delete(file: MovedFile & { readonly isOrdered: boolean }): Promise<void> {
    this.#linked ??= this.#findLinked();
    const linked = await this.#linked;
    if (linked.size > 0 && (file.isOrdered || linked.has(await realpath(file.path)))) this.#postponed.push(file);
    else await deleteMovedFile(file.path, file.version);
  }

  get postponed(): number {
    return this.#postponed.length;
  }

  async deletePostponed(onFailure: (path: string, error: unknown) => void): Promise<void> {
    // All files are checked first, because deleting one link can break another.
    const unchanged: string[] = [];
    for (const { path, version } of this.#postponed) {
      if ((await versionAt(path).catch(() => undefined)) === version) unchanged.push(path);
      else onFailure(path, changedMeanwhile());
    }
    for (const path of unchanged) await unlink(path).catch((error: unknown) => onFailure(path, error));
  }

  async #findLinked(): Promise<ReadonlySet<string>> {
    const linked = new Set<string>();
    const filter = nameFilter({ exclude: [], include: [] });
    for await (const entry of localFiles(this.#root, { filter, deletes: true }))
      if (entry.kind === 'file' && entry.isLink) linked.add(await realpath(entry.path));
    return linked;
  }
}
