/** Loads repositories through the S3 API, so the page shows exactly what its user may read. */
import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import {
  type BucketReader,
  findPlaces,
  listCommits,
  presenceOf,
  readCommit,
  readCommitDocument,
  readRepository,
  readRevision,
  repositoryRoots,
  type StoredRepository,
} from '../../../src/contracts/hub/browse.ts';
import { type Commit, type CommitDocument, fileKey } from '../../../src/contracts/hub/documents.ts';
import { type RepositoryPlace, repositoryPrefix } from '../../../src/contracts/hub/layout.ts';
import { type Cursor, headObject, type Listing, listObjects } from '../../api/objects.ts';
import { isDenied } from '../../api/request.ts';
import { isMissing, requirePermission, s3 } from '../../api/s3.ts';
import { can, useSession } from '../../api/session.ts';

/** Permissions are checked first, so that looking at the page does not fill the audit log. */
async function ifReadable<Data>(bucket: string, key: string, read: () => Promise<Data>, onDenied?: () => void) {
  if (!(await can({ action: 's3:GetObject', bucket, key }))) return void onDenied?.();
  return read().catch((error: unknown) => {
    if (isDenied(error)) onDenied?.();
    else if (!isMissing(error)) throw error;
    return undefined;
  });
}

/** What the user may not list or read seems to be missing. `onDenied` is called each time that happens. */
export function readerOf(bucket: string, signal: AbortSignal, onDenied?: () => void): BucketReader {
  return {
    async *list(prefix, isDeep) {
      if (!(await can({ action: 's3:ListBucket', bucket, prefix }))) return onDenied?.();
      for (let after: Cursor | undefined = {}; after !== undefined;) {
        const page: Listing = await listObjects({ bucket, prefix, after, ...(!isDeep && { delimiter: '/' }) }, signal);
        yield page;
        after = page.next;
      }
    },
    readText: (key) => ifReadable(bucket, key, async () => (await s3('GET', { bucket, key, signal })).text(), onDenied),
    head: async (key) => {
      const head = await ifReadable(bucket, key, () => headObject({ bucket, key }, signal), onDenied);
      return head && { sites: head.headers['x-copyset-durable-in']?.split(',') ?? [], metadata: head.metadata };
    },
  };
}

/** `key` must differ between all uses. With `everyMs`, the data is loaded again at that interval. */
export function useHub<Data>(
  bucket: string,
  key: readonly unknown[],
  load: (reader: BucketReader) => Promise<Data>,
  everyMs: number | false = false,
): UseQueryResult<Data> {
  return useQuery({
    queryKey: ['hub', bucket, ...key],
    queryFn: ({ signal }) => load(readerOf(bucket, signal)),
    refetchInterval: ({ state }) => state.error === null && everyMs,
  });
}

export const maxRepositories = 2000;

/** The folders of repositories, sorted by name. The data is null if the bucket does not exist. */
export function usePlaces(bucket: string): UseQueryResult<readonly RepositoryPlace[] | null> {
  const own = useSession().places.flatMap((place) => (place.bucket === bucket && place.prefix ? place.prefix : []));
  const load = async (reader: BucketReader) => {
    const found = new Map<string, RepositoryPlace>();
    for (const prefix of ['', ...own]) {
      for await (const place of findPlaces(reader, prefix))
        if (found.set(repositoryPrefix(place), place).size >= maxRepositories) break;
    }
    if (found.size === 0) await requireListing(bucket, [...repositoryRoots.map(({ root }) => root), ...own]);
    return [...found.values()].toSorted((left, right) => left.id.localeCompare(right.id));
  };
  return useHub(bucket, ['places'], (reader) => load(reader).catch((e) => (isMissing(e) ? null : Promise.reject(e))));
}

/** Rejects unless the user may list one of the prefixes. Otherwise the page would claim that the bucket is empty. */
async function requireListing(bucket: string, prefixes: readonly string[]): Promise<void> {
  const permissions = prefixes.map((prefix) => ({ action: 's3:ListBucket', bucket, prefix }));
  await Promise.any(permissions.map(requirePermission)).catch((all: AggregateError) => Promise.reject(all.errors[0]));
}

/** A repository with its default commit. Both are undefined for a folder that is not a readable repository. */
export function useSummary(bucket: string, place: RepositoryPlace) {
  return useHub(bucket, ['summary', repositoryPrefix(place)], async (reader) => {
    const repository = await readRepository(reader, place);
    return { repository, commit: repository && (await readRevision(reader, repository)) };
  });
}

/** One revision of a repository, as the parts of the page get it. */
export type Revision = { readonly bucket: string; readonly repository: StoredRepository; readonly commit: Commit };

/** Returns undefined if the commit or the bucket lacks the file, or if the user may not read it. */
export async function readBeginning(
  { bucket, repository, commit }: Revision,
  path: string,
  bytes: number,
  signal: AbortSignal,
) {
  const file = commit.files.find((each) => each.path === path);
  if (file === undefined) return undefined;
  if (file.size === 0) return '';
  const [key, headers] = [fileKey(repository, commit, file), { range: `bytes=0-${bytes - 1}` }];
  return await ifReadable(bucket, key, async () => (await s3('GET', { bucket, key, headers, signal })).text());
}

export function usePresence({ bucket, repository, commit }: Revision) {
  const key = ['presence', repositoryPrefix(repository), commit.id];
  // Each update lists all files of the commit, and may ask for the hash of each.
  const everyMs = commit.files.length <= 1000 && Math.max(5000, 100 * commit.files.length);
  return useHub(bucket, key, (reader) => presenceOf(reader, repository, commit), everyMs);
}

/** The commit and its ancestors. In a mirror, the history consists of the commits that clients have asked for. */
export function useHistory({ bucket, repository, commit }: Revision, count: number) {
  return useHub(bucket, ['history', repositoryPrefix(repository), commit.id, count], async (reader) => {
    const stored = repository.document.upstream === undefined ? [] : await listCommits(reader, repository);
    const commits: CommitDocument[] = [];
    let id: string | undefined = stored[0] ?? commit.id;
    while (id !== undefined && commits.length < count) {
      const next: CommitDocument | undefined =
        id === commit.id ? commit : await readCommitDocument(reader, repository, id);
      if (next === undefined) return { commits, hasMore: false };
      commits.push(next);
      id = stored[commits.length] ?? next.parent;
    }
    return { commits, hasMore: id !== undefined };
  });
}

/** The data is null for a commit without a parent. */
export function useParent({ bucket, repository, commit: { parent } }: Revision) {
  const load = async (reader: BucketReader) => (parent && (await readCommit(reader, repository, parent))) || null;
  return useHub(bucket, ['commit', repositoryPrefix(repository), parent], load);
}
