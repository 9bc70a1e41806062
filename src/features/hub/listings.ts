/** Reads the listings of the store page by page. */
import {
  commitsPrefix,
  isCommitId,
  isFolder,
  listsPrefix,
  type RepositoryPlace,
  sharedPrefix,
} from '../../contracts/hub/layout.ts';
import type {
  ListedObject,
  ListPage,
  UploadInfo,
  UploadQuery,
  VersionInfo,
  VersionQuery,
} from '../../store/object/store.ts';
import type { HubBucket } from './hub-bucket.ts';

const limit = 1000;

/** Begins after the key or the folder `from`. */
export async function* pagesOf({ store, name, options }: HubBucket, prefix: string, delimiter: string, from = '') {
  for (let after: string | undefined = from; after !== undefined;) {
    const page: ListPage = await store.list(name, { prefix, delimiter, after, limit }, options);
    yield page;
    after = page.next;
  }
}

export async function* objectsBelow(bucket: HubBucket, prefix: string): AsyncGenerator<ListedObject> {
  for await (const page of pagesOf(bucket, prefix, '')) yield* page.objects;
}

/** Yields the names of the folders directly below the prefix, without slashes. */
export async function* foldersBelow(bucket: HubBucket, prefix: string): AsyncGenerator<string> {
  for await (const page of pagesOf(bucket, prefix, '/'))
    yield* page.commonPrefixes.map((folder) => folder.slice(prefix.length, -1));
}

/** Yields versions and delete markers. The caller may delete them meanwhile. */
export async function* versionsBelow({ store, name, options }: HubBucket, prefix: string): AsyncGenerator<VersionInfo> {
  let after: VersionQuery['after'];
  do {
    const page = await store.listVersions(name, { prefix, delimiter: '', after, limit }, options);
    yield* page.versions;
    after = page.next;
  } while (after !== undefined);
}

export async function* uploadsBelow({ store, name, options }: HubBucket, prefix: string): AsyncGenerator<UploadInfo> {
  let after: UploadQuery['after'];
  do {
    const page = await store.listUploads(name, { prefix, delimiter: '', after, limit }, options);
    yield* page.uploads;
    after = page.next;
  } while (after !== undefined);
}

/** Yields the ids that begin with `digits`, of all commits that have a document, in no useful order. */
export async function* commitIds(bucket: HubBucket, place: RepositoryPlace, digits = ''): AsyncGenerator<string> {
  const prefix = commitsPrefix(place);
  for await (const { key } of objectsBelow(bucket, prefix + digits)) {
    const id = key.slice(prefix.length, -'.json'.length);
    if (isCommitId(id)) yield id;
  }
}

/** Returns the names of the shared folders that have a file or a list. */
export async function sharedFolders(bucket: HubBucket, place: RepositoryPlace): Promise<Set<string>> {
  const names = await Array.fromAsync(foldersBelow(bucket, sharedPrefix(place)));
  const prefix = listsPrefix(place);
  for await (const { key } of objectsBelow(bucket, prefix)) names.push(key.slice(prefix.length, -'.json'.length));
  return new Set(names.filter(isFolder));
}
