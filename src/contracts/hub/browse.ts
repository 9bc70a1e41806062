/**
 * Reads repositories as an S3 client, for the commands and the console. Nothing here makes a mirror fetch anything, so
 * the results describe what the bucket holds. An access key sees only the repositories that it may read.
 */
import { computeAtOnce } from '../../base/async/computation.ts';
import { mapBounded } from '../../base/async/promises.ts';
import {
  type Commit,
  type CommitDocument,
  commitOfRevision,
  fileKey,
  type HubFile,
  hashOf,
  hasPrefix,
  parseCommit,
  parseRepository,
  parsingList,
  type RepositoryDocument,
  resolveRevision,
} from './documents.ts';
import {
  commitKey,
  commitsPrefix,
  hashMetadata,
  isRepositoryId,
  noNamespace,
  type RepositoryName,
  type RepositoryPlace,
  repositoryKey,
  repositoryTypes,
  revisionPrefix,
  sharedPrefix,
} from './layout.ts';
import { filesOfLists, readLists } from './lists.ts';

type Listed = { readonly key: string; readonly bytes: number; readonly modifiedAtMs: number };
export type ListedPage = { readonly folders: readonly string[]; readonly objects: readonly Listed[] };

export type BucketReader = {
  /** Lists what is directly below the prefix, or everything if `isDeep`. Yields no page if the key may not list it. */
  list(prefix: string, isDeep: boolean): AsyncIterable<ListedPage>;
  /** Resolves with undefined if the object is missing or the key may not read it. */
  readText(key: string): Promise<string | undefined>;
  /** Resolves with undefined if the object is missing or the key may not read it. */
  head(key: string): Promise<Head | undefined>;
};

type Head = {
  /** The sites that are known to have the object. There are none if the bucket is not replicated. */
  readonly sites: readonly string[];
  readonly metadata: Readonly<Record<string, string>>;
};

export type StoredRepository = RepositoryPlace & { readonly document: RepositoryDocument };

/** Returns `NAMESPACE/NAME` for a model, and otherwise `TYPE/NAMESPACE/NAME`, as in the URLs of the Hub. */
export function printName({ type, id }: RepositoryName): string {
  return type === 'models' ? id : `${type}/${id}`;
}

/** Reverses `printName`. Returns undefined for an invalid name. */
export function parseName(text: string): RepositoryName | undefined {
  const [, type = 'models', id = ''] = /^(?:(datasets|kernels)\/)?(.*)$/s.exec(text) ?? [];
  return isRepositoryId(id) ? { type: type as RepositoryName['type'], id } : undefined;
}

/** The folders that hold repositories. */
export const repositoryRoots = repositoryTypes.flatMap((type) =>
  [false, true].map((isPrivate) => ({ type, isPrivate, root: `${isPrivate ? 'private/' : ''}${type}/` })),
);

type Lister = Pick<BucketReader, 'list'>;

/** Yields the folders that may hold a repository, below a prefix of the bucket or around it. */
export async function* findPlaces(reader: Lister, prefix: string): AsyncGenerator<RepositoryPlace> {
  for (const { root, ...kind } of repositoryRoots) {
    if (!root.startsWith(prefix) && !prefix.startsWith(root)) continue;
    for await (const id of idsBelow(reader, root, prefix.slice(root.length)))
      if (isRepositoryId(id)) yield { ...kind, id };
  }
}

async function* idsBelow(reader: Lister, root: string, path: string): AsyncGenerator<string> {
  const [namespace, name = '', ...rest] = path.split('/');
  if (rest.length > 0) return yield namespace === noNamespace ? name : `${namespace}/${name}`;
  for await (const { folders } of reader.list(root + path, false))
    for (const folder of folders) yield* idsBelow(reader, root, folder.slice(root.length));
}

export async function readRepository(
  reader: BucketReader,
  place: RepositoryPlace,
): Promise<StoredRepository | undefined> {
  const key = repositoryKey(place);
  const text = await reader.readText(key);
  const document = text === undefined ? undefined : parseRepository(text, key);
  return document === undefined || document.isDeleted === true ? undefined : { ...place, document };
}

/** Finds the repository that the Hub API serves under this name: a private one comes first, and aliases count. */
export async function findRepository(reader: BucketReader, name: RepositoryName) {
  const readEither = async (id: string) =>
    (await readRepository(reader, { type: name.type, id, isPrivate: true })) ??
    (await readRepository(reader, { type: name.type, id, isPrivate: false }));
  const found = await readEither(name.id);
  return found?.document.aliasOf === undefined ? found : await readEither(found.document.aliasOf);
}

/** Reads only the commit's own document, which lacks the files of a large commit. */
export async function readCommitDocument(
  reader: BucketReader,
  place: RepositoryPlace,
  id: string,
): Promise<CommitDocument | undefined> {
  const key = commitKey(place, id);
  const text = await reader.readText(key);
  return text === undefined ? undefined : parseCommit(text, key);
}

/** Rejects with `format.damaged` if a document is invalid, or if a list of the commit cannot be read. */
export async function readCommit(
  reader: BucketReader,
  place: RepositoryPlace,
  id: string,
): Promise<Commit | undefined> {
  const document = await readCommitDocument(reader, place, id);
  if (document === undefined) return undefined;
  const lists = await readLists(place, document.lists, {
    readList: async (key) => {
      const text = await reader.readText(key);
      return text === undefined ? undefined : computeAtOnce(parsingList(text, key));
    },
    readCommitAgain: () => readCommitDocument(reader, place, id),
  });
  return lists && { ...document, files: document.files ?? computeAtOnce(filesOfLists(lists)) };
}

/**
 * Returns the ids of the stored commits that begin with `digits`, newest first. The commits of a mirror have no parents
 * that lead to them.
 */
export async function listCommits(reader: BucketReader, repository: StoredRepository, digits = ''): Promise<string[]> {
  const pages = await Array.fromAsync(reader.list(commitsPrefix(repository) + digits, false));
  return newestFirst(pages.flatMap(({ objects }) => objects))
    .map(({ key }) => key.slice(key.lastIndexOf('/') + 1, -'.json'.length))
    .filter((id) => commitOfRevision(repository.document, id) === id);
}

/** Returns the id of the commit to show by default. A mirror has no `main` if clients have asked only for commits. */
async function defaultCommit(reader: BucketReader, repository: StoredRepository): Promise<string | undefined> {
  const { branches, tags } = repository.document;
  const ref = branches.find(({ name }) => name === 'main') ?? branches[0] ?? tags[0];
  return ref?.commit ?? (await listCommits(reader, repository))[0];
}

/** Reads the commit that a branch, a tag or the beginning of an id names, or else the default commit. */
export async function readRevision(reader: BucketReader, repository: StoredRepository, revision?: string) {
  const id = revision
    ? await resolveRevision(repository.document, revision, (digits) => listCommits(reader, repository, digits))
    : await defaultCommit(reader, repository);
  return id === undefined ? undefined : await readCommit(reader, repository, id);
}

export function totalBytes(files: readonly HubFile[]): number {
  return files.reduce((sum, { size }) => sum + size, 0);
}

export type Presence = {
  /** The files that the bucket lacks, or that were replaced over S3. Undefined if the key may not list them. */
  readonly missing: readonly HubFile[] | undefined;
  /** Whether files are missing that no mirror will fetch. A damaged revision is safe in no site. */
  readonly isDamaged: boolean;
  /** The sites that have the commit and all its stored files. There are none if the bucket is not replicated. */
  readonly sites: readonly string[];
};

/** Changes reach other sites in order, so the last write decides. Several are checked, because times can be equal. */
const checkedWrites = 4;
/** A listing has no hashes, so each of these files costs a request. A file that was replaced is among the newest. */
const maxCheckedHashes = 256;

export async function presenceOf(
  reader: BucketReader,
  repository: StoredRepository,
  commit: Commit,
): Promise<Presence> {
  const prefix = hasPrefix(commit) ? revisionPrefix(repository, commit.id) : sharedPrefix(repository);
  const keyOf = (file: HubFile) => fileKey(repository, commit, file);
  const isMirror = repository.document.upstream !== undefined;
  const pages = await Array.fromAsync(reader.list(prefix, true));
  const wanted = new Set(commit.files.map(keyOf));
  const objects = newestFirst(pages.flatMap((page) => page.objects).filter(({ key }) => wanted.has(key)));
  const sizes = new Map(objects.map(({ key, bytes }) => [key, bytes]));
  // The hub writes a commit after its files. Only a mirror writes them later, and it fetches a replaced one again.
  const later = isMirror ? [] : objects.filter(({ modifiedAtMs }) => modifiedAtMs >= Date.parse(commit.createdAt));
  const checked = objects.slice(0, Math.min(maxCheckedHashes, Math.max(checkedWrites, later.length)));
  const keys = [commitKey(repository, commit.id), ...checked.map(({ key }) => key)];
  const heads = new Map(await mapBounded(keys, 8, async (key) => [key, await reader.head(key)] as const));
  const isLost = (file: HubFile) => {
    const head = heads.get(keyOf(file));
    return sizes.get(keyOf(file)) !== file.size || (head !== undefined && head.metadata[hashMetadata] !== hashOf(file));
  };
  const missing = pages.length === 0 ? undefined : commit.files.filter(isLost);
  const isDamaged = !isMirror && missing !== undefined && missing.length > 0;
  const answers = keys.slice(0, 1 + checkedWrites).map((key) => heads.get(key)?.sites ?? []);
  const sites = answers.reduce((common, each) => common.filter((site) => each.includes(site)));
  return { missing, isDamaged, sites: isDamaged ? [] : sites };
}

function newestFirst(objects: readonly Listed[]): Listed[] {
  return objects.toSorted((left, right) => right.modifiedAtMs - left.modifiedAtMs);
}

/** Returns the words that describe a repository, such as `model`, `mirror` and `gated`. */
export function traitsOf({ type, isPrivate, document }: StoredRepository): string[] {
  return [
    { models: 'model', datasets: 'data set', kernels: 'kernel' }[type],
    ...(document.upstream === undefined ? [] : ['mirror']),
    ...(isPrivate ? [document.isGated === true ? 'gated' : 'private'] : []),
  ];
}

/** The names of the branches and tags that point to a commit. */
export function refsTo({ branches, tags }: RepositoryDocument, id: string): string[] {
  return [...branches, ...tags].filter(({ commit }) => commit === id).map(({ name }) => name);
}
