/**
 * Takes the last file of a folder, such as `_SUCCESS`, out of the target before other files of that folder change. The
 * import copies it again afterwards. With versioning, a delete marker hides the file meanwhile.
 */
import type { CheckpointLayout } from '../../base/checkpoints/contract.ts';
import { fileRoles } from '../../base/checkpoints/file-roles.ts';
import { isCopysetError } from '../../base/errors.ts';
import { unlessDenied } from '../../clients/transfer/denied.ts';
import type { ImportSource, SourceObject, SourceVersion } from '../../clients/transfer/source.ts';
import { deleteOne, findGone } from './delete-gone.ts';
import { type Comparison, compare, type ImportJob, listAgain, mayOverwrite, pathOf } from './import-job.ts';

/** `importedAtMs` is the date of the newest file that an import has written below the folder. */
type Folder = { readonly lastFiles: SourceObject[]; importedAtMs: number };

/** This bounds the memory. Further last files are still copied last, but are not removed first. */
const maxFolders = 200_000;

export class LastFiles {
  readonly #job: ImportJob;
  readonly #roleOf: ReturnType<typeof fileRoles>;
  readonly #folders = new Map<string, Folder>();
  readonly #removals = new Map<string, Promise<boolean>>();

  constructor(job: ImportJob, layouts: readonly CheckpointLayout[]) {
    this.#job = job;
    this.#roleOf = fileRoles(layouts);
  }

  /** Returns the folder that this file completes, if it is a last file. */
  folderOf(name: string): string | undefined {
    const { key } = pathOf(this.#job, name);
    const folder = this.#roleOf(key).last?.of;
    return folder === key ? undefined : folder;
  }

  /** The paths of all folders that contain this file. There are none for a folder marker. */
  #foldersAround(name: string): string[] {
    const { key } = pathOf(this.#job, name);
    return key.endsWith('/') ? [] : ['', ...key.matchAll(/\//g).map(({ index }) => key.slice(0, index + 1))];
  }

  /** Must be called for every object of the source before anything is changed. A deleted one has no versions. */
  noteListed(object: SourceObject): void {
    const path = this.folderOf(object.name);
    if (path === undefined || this.#folders.size >= maxFolders) return;
    const folder = this.#folders.get(path) ?? { lastFiles: [], importedAtMs: 0 };
    folder.lastFiles.push(object);
    this.#folders.set(path, folder);
  }

  noteImported(name: string, atMs: number): void {
    for (const path of this.#foldersAround(name)) {
      const folder = this.#folders.get(path);
      if (folder !== undefined) folder.importedAtMs = Math.max(folder.importedAtMs, atMs);
    }
  }

  /** Removes the last files of the folders that contain this file. Fails if the source cannot send `versions`. */
  async removeAround(name: string, versions: readonly SourceVersion[] = []): Promise<void> {
    const own = this.folderOf(name);
    for (const path of this.#foldersAround(name).filter((each) => each !== own))
      for (const lastFile of this.#folders.get(path)?.lastFiles ?? []) await this.remove(lastFile, { name, versions });
  }

  async remove(lastFile: SourceObject, shard?: SourceObject): Promise<void> {
    const { name } = lastFile;
    if (this.#job.options.dryRun || this.#folderCompletedBy(name) === undefined) return;
    if (!this.#removals.has(name)) this.#removals.set(name, this.#delete(lastFile, shard));
    await this.#removals.get(name);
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
    const importedAtMs = this.#folderCompletedBy(name)?.importedAtMs ?? 0;
    return importedAtMs >= newest.modifiedAtMs || (await this.wasRemoved(name)) ? newest : undefined;
  }

  #folderCompletedBy(name: string): Folder | undefined {
    const path = this.folderOf(name);
    return path === undefined ? undefined : this.#folders.get(path);
  }

  async #delete(lastFile: SourceObject, shard: SourceObject | undefined): Promise<boolean> {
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
    for (const { name, versions } of shard ? [lastFile, shard] : [lastFile])
      await expectReadable(job.source, name, versions.at(-1));
    try {
      await job.transfer.client.delete(path, { ifMatch: newest.etag });
      return true;
    } catch (error) {
      // The retry after a lost response finds nothing to delete.
      if (isCopysetError(error, 'not_found')) return true;
      // If the key may not delete, the store still sees from the dates that a checkpoint has changed.
      return unlessDenied(error) ?? false;
    }
  }
}

/** If the source cannot replace a file, the target may have the only whole copy of its checkpoint. */
async function expectReadable(source: ImportSource, name: string, version: SourceVersion | undefined) {
  if (version === undefined || version.isDeleteMarker) return;
  if (version.bytes === 0) await source.describe(name, version);
  else await Array.fromAsync(source.read(name, version, { from: 0, to: 1 }));
}
