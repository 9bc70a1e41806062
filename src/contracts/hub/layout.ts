/**
 * The names of repositories, and the keys under which a bucket holds them. See docs/formats/hub.md.
 *
 *     models/NAMESPACE/NAME/.hub/repository.json         settings, branches and tags
 *     models/NAMESPACE/NAME/.hub/commits/COMMIT.json     the files of a commit, with their hashes
 *     models/NAMESPACE/NAME/.hub/incoming/…              files that were uploaded, but not committed yet
 *     models/NAMESPACE/NAME/COMMIT/config.json           the files of a commit, under their own names
 *     models/NAMESPACE/NAME/.files/FOLDER/config.json    the files that a large commit has stored, and later ones share
 *     models/NAMESPACE/NAME/.hub/lists/FOLDER.json       a list of such files
 *
 * Data sets begin with `datasets/`, and kernels with `kernels/`. Private and gated repositories have `private/` in
 * front of that, so that one policy protects them for the Hub API and for the S3 API alike.
 */

export const repositoryTypes = ['models', 'datasets', 'kernels'] as const;

export type RepositoryType = (typeof repositoryTypes)[number];

/** `id` is `NAMESPACE/NAME`. Some old repositories of the public Hub are also known by a name without a namespace. */
export type RepositoryName = { readonly type: RepositoryType; readonly id: string };

export type RepositoryPlace = RepositoryName & { readonly isPrivate: boolean };

const segment = /^(?!.*(?:--|\.\.))(?!.*\.git$)\w(?:[\w.-]{0,94}\w)?$/;

/** The rules are those of `validate_repo_id` in huggingface_hub. */
export function isRepositoryId(id: string): boolean {
  const segments = id.split('/');
  return segments.length <= 2 && segments.every((each) => segment.test(each));
}

export function isCommitId(revision: string): boolean {
  return /^[0-9a-f]{40}$/.test(revision);
}

/**
 * Whether the revision may be the beginning of a commit id, or a whole id in upper case. Git and transformers
 * abbreviate ids to seven digits.
 */
export function isShortCommitId(revision: string): boolean {
  return /^[0-9a-f]{7,40}$/i.test(revision) && !isCommitId(revision);
}

export function abbreviates(revision: string, commit: string): boolean {
  return isShortCommitId(revision) && commit.startsWith(revision.toLowerCase());
}

/** Clients join these paths to a local folder, so a path must not be able to leave that folder. */
export function isFilePath(path: string): boolean {
  if (!path.isWellFormed() || /[\p{Cc}\\]/u.test(path)) return false;
  return !/\/(?:|\.|\.\.|\.git)\//.test(`/${path}/`);
}

/** The prefixes of all private and gated repositories. */
export const privateRoots: readonly string[] = repositoryTypes.map((type) => `private/${type}/`);

/** The folder of names without a namespace. No namespace can have this name. */
export const noNamespace = '-';

/** The prefix of all keys of the repository. It ends with a slash. */
export function repositoryPrefix({ type, id, isPrivate }: RepositoryPlace): string {
  return `${isPrivate ? 'private/' : ''}${type}/${id.includes('/') ? id : `${noNamespace}/${id}`}/`;
}

/** The key of a repository's document, below its prefix. */
export const repositoryFile = '.hub/repository.json';

export function repositoryKey(place: RepositoryPlace): string {
  return repositoryPrefix(place) + repositoryFile;
}

export function commitsPrefix(place: RepositoryPlace): string {
  return `${repositoryPrefix(place)}.hub/commits/`;
}

export function commitKey(place: RepositoryPlace, commit: string): string {
  return `${commitsPrefix(place)}${commit}.json`;
}

export function incomingPrefix(place: RepositoryPlace): string {
  return `${repositoryPrefix(place)}.hub/incoming/`;
}

/** The prefix under which S3 clients read the files of a commit. It ends with a slash. */
export function revisionPrefix(place: RepositoryPlace, commit: string): string {
  return `${repositoryPrefix(place)}${commit}/`;
}

/**
 * The name of a commit's shared folder and of its list. It is shorter than the id, so that every path that fits below
 * `revisionPrefix` also fits below `sharedPrefix`.
 */
export function folderOf(commit: string): string {
  return commit.slice(0, 32);
}

export function isFolder(name: string): boolean {
  return /^[0-9a-f]{32}$/.test(name);
}

/** The prefix of one shared folder, or of all. It is not below `.hub/`, which policies may open to more readers. */
export function sharedPrefix(place: RepositoryPlace, folder?: string): string {
  return `${repositoryPrefix(place)}.files/${folder === undefined ? '' : `${folder}/`}`;
}

export function listsPrefix(place: RepositoryPlace): string {
  return `${repositoryPrefix(place)}.hub/lists/`;
}

export function listKey(place: RepositoryPlace, folder: string): string {
  return `${listsPrefix(place)}${folder}.json`;
}

// Harmless pattern: It is anchored, and its computed parts are fixed words.
const documentKey = new RegExp(
  `^(?:private/)?(?:${repositoryTypes.join('|')})/[^/]+/[^/]+/\\.hub/(?:repository\\.json$|commits/|lists/)`,
);

/** Whether the hub would read an object with this key as the document of a repository, a commit or a list. */
export function isDocumentKey(key: string): boolean {
  return documentKey.test(key);
}

// Harmless pattern: It is anchored, and its computed parts are fixed words.
const repositoryKeyStart = new RegExp(`^(?:private/)?(?:${repositoryTypes.join('|')})/[^/]+/[^/]+/`);

/** Whether the key is below the prefix of some repository. */
export function isInRepository(key: string): boolean {
  return repositoryKeyStart.test(key);
}

/** Whether the key is that of a copy that waits to be published, and may yet be refused. */
export function isStagedKey(key: string): boolean {
  return isInRepository(key) && key.replace(repositoryKeyStart, '').startsWith('.hub/incoming/copies/');
}

/** Whether the key is that of a file of some revision. */
export function isRevisionFileKey(key: string): boolean {
  return isInRepository(key) && /^(?:[0-9a-f]{40}|\.files\/[0-9a-f]{32})\//.test(key.replace(repositoryKeyStart, ''));
}

/** Whether the key is that of a file of some revision, or of one of the hub's own objects. */
export function isRevisionKey(key: string): boolean {
  return isRevisionFileKey(key) || (isInRepository(key) && key.replace(repositoryKeyStart, '').startsWith('.hub/'));
}

/**
 * The user metadata of a file has its hash under this name. The store verifies it in every write, and the hub serves no
 * object without the right hash.
 */
export const hashMetadata = 'hub-hash';

/** Returns the value of `HF_ENDPOINT` for a bucket. `endpoint` is the URL of the S3 API. */
export function hubEndpoint(endpoint: string, bucket: string): string {
  return `${endpoint.replace(/(?<!\/)\/+$/, '')}/_hf/${bucket}`;
}
