/**
 * Finds the shared files and the lists that the commits of a repository use at one moment. A new commit uses only its
 * own folder and what its parent uses, and it becomes visible only if that parent is still the head of its branch. So
 * whatever is unused at one moment stays unused, and can be deleted without a lock.
 */
import { mapInSteps } from '../../../base/async/steps.ts';
import { totalBytes } from '../../../contracts/hub/browse.ts';
import { commitKey, folderOf, type RepositoryPlace } from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';
import type { HubBucket, Repository } from '../hub-bucket.ts';
import { commitIds } from '../listings.ts';
import { maxRaces, namedCommits, tooManyChanges } from './repository.ts';

export type Uses = {
  /** The paths that are used in each shared folder. */
  readonly paths: Map<string, Set<string>>;
  /** The folders whose lists are used. */
  readonly lists: Set<string>;
  /** The folders of the commits that were still being written. */
  readonly running: Set<string>;
};

/** Returns the folders of the commits that are being written. */
export function runningFolders({ document: { unlisted = [] } }: Repository): Set<string> {
  return new Set(unlisted.filter(({ isDiscarded }) => isDiscarded !== true).map(({ commit }) => folderOf(commit)));
}

/**
 * Resolves with undefined if the repository has been deleted. Rejects with `format.damaged` if a commit cannot be read,
 * because it may use any file.
 */
export async function findUses(bucket: HubBucket, place: RepositoryPlace): Promise<Uses | undefined> {
  const uses = { paths: new Map<string, Set<string>>(), lists: new Set<string>() };
  const read = new Set<string>();
  const add = async (id: string) => {
    const commit = await bucket.readCommit(place, id);
    if (commit === undefined) return;
    const { total, files } = commit;
    // The files that a wrong list leaves out would be deleted, and restoring the list would not bring them back.
    if (total !== undefined && (total.files !== files.length || total.bytes !== totalBytes(files))) {
      const problem = `A list that s3://${bucket.name}/${commitKey(place, id)} names was changed over S3`;
      throw hubError('FileDamaged', `${problem}, so no shared file is removed. Restore that list`);
    }
    read.add(id);
    for (const { folder } of commit.lists ?? []) uses.lists.add(folder);
    await mapInSteps(commit.files, ({ folder, path }) => {
      if (folder !== undefined) uses.paths.getOrInsertComputed(folder, () => new Set()).add(path);
    });
  };
  let repository = await bucket.readRepository(place);
  // A further round reads only the commits that were made during the one before.
  for (let races = 0; races < maxRaces; races++) {
    if (repository === undefined || repository.document.isDeleted === true) return undefined;
    const unlisted = new Set(repository.document.unlisted?.map(({ commit }) => commit));
    for await (const id of commitIds(bucket, place)) if (!unlisted.has(id) && !read.has(id)) await add(id);
    const before = repository;
    repository = await bucket.readRepository(place);
    if (repository?.etag !== before.etag) continue;
    const lost = namedCommits(before.document).find((id) => !read.has(id));
    if (lost === undefined) return { ...uses, running: runningFolders(before) };
    const problem = `s3://${bucket.name}/${commitKey(place, lost)} was deleted over S3, so no shared file is removed`;
    throw hubError('FileDamaged', `${problem}. Restore that object, or delete its branches and tags`);
  }
  throw tooManyChanges(place);
}
