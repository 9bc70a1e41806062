/** Finds the repositories in a bucket by listing its folders. It works with the object API and with an S3 client. */
import { isRepositoryId, noOwner, type RepositoryPlace, type RepositoryType, repositoryPrefix } from './layout.ts';

/** Yields the common prefixes of a listing with the delimiter `/` that starts after the key or prefix `after`. */
export type ListFolders = (prefix: string, after: string) => AsyncIterable<string>;

export type RepositoryQuery = {
  readonly type: RepositoryType;
  readonly isPrivate: boolean;
  readonly owner?: string | undefined;
  /** The search continues after the repository with this id. */
  readonly after?: string | undefined;
};

/** The prefix of all repositories that the query can find. */
export function searchPrefix({ type, isPrivate, owner }: RepositoryQuery): string {
  return `${isPrivate ? 'private/' : ''}${type}/${owner === undefined ? '' : `${owner}/`}`;
}

/**
 * Yields the places that have a folder, in the order of their keys. A place is a repository only if it also has the
 * object at `repositoryKey`, so the caller must read that.
 */
export async function* findPlaces(list: ListFolders, query: RepositoryQuery): AsyncGenerator<RepositoryPlace> {
  const { type, isPrivate } = query;
  const root = searchPrefix({ type, isPrivate });
  const after = query.after === undefined ? '' : repositoryPrefix({ type, isPrivate, id: query.after });
  const owners = query.owner === undefined ? ownersFrom(list, root, after) : [searchPrefix(query)];
  for await (const owner of owners) {
    for await (const folder of list(owner, after)) {
      const path = folder.slice(root.length, -1);
      const id = path.startsWith(`${noOwner}/`) ? path.slice(noOwner.length + 1) : path;
      if (isRepositoryId(id)) yield { type, id, isPrivate };
    }
  }
}

/** Yields the folder of the owner that contains `after`, and the folders of all later owners. */
async function* ownersFrom(list: ListFolders, root: string, after: string): AsyncGenerator<string> {
  const first = after.replace(/[^/]+\/$/, '');
  if (first !== '') yield first;
  yield* list(root, first);
}
