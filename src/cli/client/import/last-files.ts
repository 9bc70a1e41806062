/**
 * Takes the last file of a folder, such as `_SUCCESS`, out of the target before other files of that folder change. The
 * import copies it again afterwards. With versioning, a delete marker hides the file meanwhile.
 */

import { isCopysetError } from '../../../base/errors.ts';
import { isDenied } from '../../../clients/transfer/denied.ts';
import {
  type ImportSource,
  originOf,
  type SourceObject,
  type SourceVersion,
} from '../../../clients/transfer/source.ts';
import { lastFileInTheWay } from '../../../contracts/checkpoints/last-files/copy-order.ts';
import {
  foldersAround,
  isLastFile,
  lastFilesAround,
  parentFolder,
} from '../../../contracts/checkpoints/last-files/names.ts';
import { printS3Location } from '../../common/s3-location.ts';
import { deleteOne, findGone } from './delete-gone.ts';
import { type Comparison, compare, type ImportJob, listAgain, mayOverwrite } from './import-job.ts';
import { versionEntry } from './import-record.ts';

/** This bounds the memory. Further last files are still copied last, but are not removed first. */
const maxLastFiles = 200_000;

export class LastFiles {
  readonly #job: ImportJob;
  readonly #listed = new Map<string, SourceObject>();
  /** For the folder of each last file, the date of the newest file that an import has written below it. */
  readonly #importedAtMs = new Map<string, number>();
  /** The folders of last files below which an import has written a file that the record lacks. */
  readonly #unrecorded = new Set<string>();
  readonly #removals = new Map<string, Promise<boolean>>();

  constructor(job: ImportJob) {
    this.#job = job;
  }

  /** Must be called for every object of the source before anything is changed. A deleted one has no versions. */
  noteListed(object: SourceObject): void {
    if (!isLastFile(object.name) || this.#listed.size >= maxLastFiles) return;
    this.#listed.set(object.name, object);
    this.#importedAtMs.set(parentFolder(object.name), 0);
  }

  /** `atMs` is infinite for a file that this import has written. */
  noteImported(name: string, atMs: number): void {
    for (const folder of foldersAround(name))
      if (atMs > (this.#importedAtMs.get(folder) ?? atMs)) this.#importedAtMs.set(folder, atMs);
  }

  noteUnrecorded(name: string): void {
    for (const folder of foldersAround(name)) if (this.#importedAtMs.has(folder)) this.#unrecorded.add(folder);
  }

  /** Removes the last files that vouch for this file. Fails if the source cannot send `versions`. */
  async removeAround(name: string, versions: readonly SourceVersion[] = []): Promise<void> {
    for (const last of this.#job.options.dryRun ? [] : lastFilesAround(name)) {
      const listed = this.#listed.get(last);
      if (listed !== undefined)
        await this.#removals.getOrInsertComputed(last, () => this.#delete(listed, { name, versions }));
    }
  }

  async wasRemoved(name: string): Promise<boolean> {
    return (await this.#removals.get(name)) ?? false;
  }

  /**
   * Returns the delete marker with which an import has hidden a last file. Markers have no metadata, so that of an
   * interrupted import is recognized by the files that were imported after it.
   */
  async ownMarker({ name, held, plan }: Comparison): Promise<SourceVersion | undefined> {
    const newest = held.at(-1);
    if (!newest?.isDeleteMarker || plan.same.at(-1)?.target.versionId === newest.versionId) return undefined;
    const importedAtMs = this.#listed.has(name) ? (this.#importedAtMs.get(parentFolder(name)) ?? 0) : 0;
    return importedAtMs >= newest.modifiedAtMs || (await this.wasRemoved(name)) ? newest : undefined;
  }

  /** Whether an import may have removed this last file, and was killed before it could record that. */
  mayBeRemoved(name: string): boolean {
    return this.#removals.has(name) || (this.#listed.has(name) && this.#unrecorded.has(parentFolder(name)));
  }

  async #delete(lastFile: SourceObject, replaced: SourceObject): Promise<boolean> {
    const job = this.#job;
    const isGone = lastFile.versions.length === 0;
    const compared = await compare(job, await listAgain(job, lastFile), { isLastFile: !isGone });
    if (isGone) {
      const deletion = await findGone(job, compared);
      if (deletion !== undefined) await deleteOne(job, deletion);
      return true;
    }
    const { path, held, plan } = compared;
    const newest = held.at(-1);
    if (newest === undefined || newest.isDeleteMarker) return false;
    const isOwn = newest.origin !== '' && plan.conflict === undefined;
    if (!isOwn && !mayOverwrite(job, compared)) return false;
    for (const { name, versions } of [lastFile, replaced]) await expectReadable(job.source, name, versions.at(-1));
    for (const version of lastFile.versions.slice(-1)) job.record?.forget(versionEntry(path, originOf(version, path)));
    try {
      await job.transfer.client.delete(path, { ifMatch: newest.etag });
      return true;
    } catch (error) {
      // The retry after a lost response finds nothing to delete.
      if (isCopysetError(error, 'not_found')) return true;
      throw isDenied(error) ? lastFileInTheWay(printS3Location(path), error) : error;
    }
  }
}

/** If the source cannot replace a file, the target may have the only whole copy of its folder. */
async function expectReadable(source: ImportSource, name: string, version: SourceVersion | undefined) {
  if (version === undefined || version.isDeleteMarker) return;
  if (version.bytes === 0) await source.describe(name, version);
  else await Array.fromAsync(source.read(name, version, { from: 0, to: 1 }));
}
