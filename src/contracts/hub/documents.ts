/**
 * The JSON documents that describe a repository. A key with `s3:ReplicateObject` can change them over S3, so they
 * are validated whenever they are read. Fields that a newer version has added are preserved.
 */
import * as v from 'valibot';
import { type Computation, computeAtOnce } from '../../base/async/computation.ts';
import { CopysetError } from '../../base/errors.ts';
import { type JsonLimits, parsingJson } from '../../base/text/json.ts';
import { maxDetailsLength } from './details.ts';
import {
  isCommitId,
  isFilePath,
  isFolder,
  isRepositoryId,
  isShortCommitId,
  type RepositoryPlace,
  revisionPrefix,
  sharedPrefix,
} from './layout.ts';

/** A request holds the list of all files of its revision in memory. */
export const maxFiles = 100_000;
/** This limits a commit's document, and also all its lists together. */
export const maxDocumentBytes = 32 * 2 ** 20;
/** This is enough for all refs, and for 30,000 commits that are being removed. */
export const maxRepositoryBytes = 4 * 2 ** 20;
/** No key is as long, but a mirror also lists the files that it cannot store. */
const maxPathLength = 4096;
/** Each list of a commit is more than twice as large as the next, so no commit reaches this number. */
const maxLists = 32;
/** The limits leave room for the fields of newer versions. */
const repositoryLimits = { maxDepth: 8, maxValues: 250_000, maxNamePairs: 64 };
const commitLimits = { maxDepth: 8, maxValues: 8 * maxFiles, maxNamePairs: 64, maxPieceLength: 2 ** 21 };

const commitId = v.pipe(v.string(), v.check(isCommitId));
const text = (maxLength: number) => v.pipe(v.string(), v.maxLength(maxLength));
const time = v.pipe(v.string(), v.isoTimestamp());
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const path = v.pipe(v.string(), v.maxLength(maxPathLength), v.check(isFilePath));
const folder = v.pipe(v.string(), v.check(isFolder));

const fileSchema = v.looseObject({
  path,
  size: count,
  /** The id of the Git blob. For a large file, that blob is the Git LFS pointer. */
  oid: commitId,
  /** Only large files have this hash. */
  sha256: v.optional(v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/))),
  /** The shared folder that holds the file. Only the files in lists have it. */
  folder: v.optional(folder),
});

const deletionSchema = v.object({ path, isDeleted: v.literal(true) });

const listSchema = v.looseObject({
  format: v.literal(1),
  /** Sorted by path. */
  entries: v.array(v.union([v.looseObject({ ...fileSchema.entries, folder }), deletionSchema])),
});

const commitSchema = v.looseObject({
  /** Format 1 has `files`. Format 2 has `lists` instead, and shares the objects of its files with other commits. */
  format: v.picklist([1, 2]),
  id: commitId,
  /** Missing in a first commit and in the commits of a mirror. */
  parent: v.optional(commitId),
  title: text(10_000),
  description: v.optional(text(100_000)),
  author: v.optional(text(10_000)),
  createdAt: time,
  /** A digest of the request that made the commit. It identifies a repetition of that request. */
  request: v.optional(v.string()),
  /** What the upstream of a mirror says about the revision. See details.ts. */
  details: v.optional(text(maxDetailsLength)),
  /** Sorted by path. */
  files: v.optional(v.array(fileSchema)),
  /** The oldest list comes first, and each later one overrides it. `bytes` is the size of the list's document. */
  lists: v.optional(v.array(v.object({ folder, bytes: count }))),
  /** In format 2: the number and the size of all files. */
  total: v.optional(v.object({ files: count, bytes: v.number() })),
  /** In format 2: set when all files have been copied below the commit's own prefix. */
  isFilled: v.optional(v.boolean()),
});

const refsSchema = v.array(v.object({ name: v.string(), commit: commitId }));

const repositorySchema = v.looseObject({
  format: v.literal(1),
  createdAt: time,
  /** The URL of the hub that this repository mirrors. Clients cannot commit to a mirror. */
  upstream: v.optional(v.string()),
  /** The URL of the hub from which an import has taken over this repository. */
  importedFrom: v.optional(v.string()),
  /** Set if the upstream knows this name only as another name of a repository. */
  aliasOf: v.optional(v.pipe(v.string(), v.check(isRepositoryId))),
  /** Set if the upstream serves the files only to those who have accepted its terms. */
  isGated: v.optional(v.boolean()),
  /** Set while the objects of a mirror that has become private or gated are being moved here. */
  isMoving: v.optional(v.boolean()),
  /** For a mirrored kernel: all branches of the upstream, because clients choose a version among them. */
  upstreamBranches: v.optional(refsSchema),
  /**
   * For a mirrored kernel: whether the upstream trusts its namespace. Clients refuse the kernels of other namespaces.
   */
  isTrustedPublisher: v.optional(v.boolean()),
  branches: refsSchema,
  tags: refsSchema,
  /** Commits that are still being written, or that are discarded and being removed. No ref may name them. */
  unlisted: v.optional(v.array(v.object({ commit: commitId, since: time, isDiscarded: v.optional(v.boolean()) }))),
  /** Set while the objects of a deleted repository are being removed. */
  isDeleted: v.optional(v.boolean()),
  /**
   * Set if a move has created the repository. Together with `isDeleted`, it marks the placeholder of a running move.
   * `etag` is that of the source's document, and `attempt` is random. See hub/changes/move.ts.
   */
  movedFrom: v.optional(v.looseObject({ prefix: v.string(), etag: v.string(), attempt: v.string(), since: time })),
  /** Counts the changes of this document. */
  changes: v.optional(v.number()),
});

export type HubFile = v.InferOutput<typeof fileSchema>;
export type ListEntry = HubFile | v.InferOutput<typeof deletionSchema>;
export type CommitDocument = v.InferOutput<typeof commitSchema>;
/** A commit with all its files, whatever its format. */
export type Commit = CommitDocument & { files: HubFile[] };
export type RepositoryDocument = v.InferOutput<typeof repositorySchema>;

/** The hash that clients know as the file's ETag. */
export function hashOf(file: HubFile): string {
  return file.sha256 ?? file.oid;
}

/** Whether S3 clients find all files of the commit below its `revisionPrefix`. */
export function hasPrefix({ format, isFilled }: CommitDocument): boolean {
  return format === 1 || isFilled === true;
}

/** Returns the key of the object that holds a file of the commit. */
export function fileKey(place: RepositoryPlace, commit: CommitDocument, file: HubFile): string {
  return (hasPrefix(commit) ? revisionPrefix(place, commit.id) : sharedPrefix(place, file.folder)) + file.path;
}

/** Returns the Git LFS pointer of a large file (github.com/git-lfs/git-lfs/blob/main/docs/spec.md). */
export function lfsPointer({ sha256, size }: { readonly sha256: string; readonly size: number }): string {
  return `version https://git-lfs.github.com/spec/v1\noid sha256:${sha256}\nsize ${size}\n`;
}

/** Returns the commit that a branch or a tag names. A commit id that is not unlisted is returned unchecked. */
export function commitOfRevision(document: RepositoryDocument, revision: string): string | undefined {
  const { branches, tags, unlisted = [] } = document;
  if (isCommitId(revision)) return unlisted.some(({ commit }) => commit === revision) ? undefined : revision;
  const find = (refs: RepositoryDocument['tags'], folder: string) =>
    refs.find(({ name }) => name === revision || `refs/${folder}/${name}` === revision)?.commit;
  return find(branches, 'heads') ?? find(tags, 'tags');
}

/**
 * Works like `commitOfRevision`, and also accepts the beginning of a commit id. `idsWith` returns the ids of the stored
 * commits that begin with some digits. A commit wins over a ref of the same name, so that no ref redirects a job
 * while the commit that it has pinned exists. Rejects with `request.invalid` if several commits match.
 */
export async function resolveRevision(
  document: RepositoryDocument,
  revision: string,
  idsWith: (digits: string) => Promise<readonly string[]>,
): Promise<string | undefined> {
  const stored = isShortCommitId(revision) ? await idsWith(revision.toLowerCase()) : [];
  const ids = stored.filter((id) => commitOfRevision(document, id) === id);
  if (ids.length > 1)
    throw new CopysetError('request.invalid', `Several commits begin with ${revision}; use more digits`);
  return ids[0] ?? commitOfRevision(document, revision);
}

/** Throws `format.damaged` with the `key` in its message if the text is not such a document. */
export function parseRepository(text: string, key: string): RepositoryDocument {
  return computeAtOnce(parsingRepository(text, key));
}

/** Works like `parseRepository`. */
export function parseCommit(text: string, key: string): CommitDocument {
  return computeAtOnce(parsingCommit(text, key));
}

export function parsingRepository(text: string, key: string): Computation<RepositoryDocument> {
  return parsing(repositorySchema, repositoryLimits, text, key);
}

/** The result has either `files` or `lists`. lists.ts turns the lists into files. */
export function* parsingCommit(text: string, key: string): Computation<CommitDocument> {
  const commit = yield* parsing(commitSchema, commitLimits, text, key);
  const { format, files, lists } = commit;
  if ((files !== undefined) !== (format === 1) || (lists !== undefined) !== (format === 2))
    throw damagedDocument(key, `its fields do not fit format ${format}`);
  if (lists !== undefined && lists.length > maxLists) throw damagedDocument(key, `it has more than ${maxLists} lists`);
  limitFiles(files ?? [], key);
  return commit;
}

export function* parsingList(text: string, key: string): Computation<ListEntry[]> {
  return limitFiles((yield* parsing(listSchema, commitLimits, text, key)).entries, key);
}

/** Returns the list, or throws `format.damaged` if the document with this key has too many files. */
export function limitFiles<Entry>(files: Entry[], key: string): Entry[] {
  if (files.length > maxFiles) throw damagedDocument(key, `it has more than ${maxFiles} files`);
  return files;
}

const itemsPerYield = 64;

/** The lists of a document are validated in pieces, so their schemas must test only the items. */
function* parsing<Schema extends v.GenericSchema<unknown, object> & { readonly entries: v.ObjectEntries }>(
  schema: Schema,
  limits: JsonLimits,
  text: string,
  key: string,
): Computation<v.InferOutput<Schema>> {
  try {
    const fields = (yield* parsingJson(text, limits)) as Record<string, unknown>;
    if (Array.isArray(fields)) throw new SyntaxError('it is an array');
    const lists: Record<string, unknown[]> = {};
    for (const [name, itemsSchema] of Object.entries(schema.entries)) {
      const items = fields[name];
      if (!Array.isArray(items)) continue;
      fields[name] = [];
      lists[name] = [];
      for (let at = 0; at < items.length; at += itemsPerYield) {
        lists[name].push(
          ...(v.parse(itemsSchema, items.slice(at, at + itemsPerYield), { abortEarly: true }) as unknown[]),
        );
        yield;
      }
    }
    return Object.assign(v.parse(schema, fields, { abortEarly: true }), lists);
  } catch (cause) {
    // The error of the schema contains the whole document, which must not stay in memory with a cached failure.
    throw damagedDocument(key, (cause as Error).message.slice(0, 200));
  }
}

/** The error for an object that is not the document which its key promises. */
export function damagedDocument(key: string, reason: string): CopysetError {
  const problem = `${key} is not a document of the hub. It was changed over S3, or written by a newer version`;
  return new CopysetError('format.damaged', `${problem}; restore it, or delete the repository`, { cause: reason });
}
