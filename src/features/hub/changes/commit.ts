/**
 * A commit consists of many objects, but must become visible as a whole or not at all, while other commits run and
 * while old commits or the whole repository are being removed. It takes these steps:
 *
 * 1. It enters its random id into the repository's list `unlisted`. If the server dies, that entry leads to its files.
 * 2. It stores the files that the client sends or has uploaded. A small revision has them under its own prefix, and a
 *    large one in its shared folder.
 * 3. A small revision copies the other files from the head of the branch. A large one refers to them in its lists, and
 *    gets its prefix only on demand; see prefix.ts. Then the commit writes its document.
 * 4. One conditional write moves the branch and removes the entry. If the branch has moved meanwhile, step 3 is
 *    repeated for the files that differ. If the entry was discarded, the commit fails.
 */

import { filtering } from '../../../base/async/computation.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { computeInSteps, mapInSteps, Steps } from '../../../base/async/steps.ts';
import { deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { startHash } from '../../../base/hash/hash.ts';
import { totalBytes } from '../../../contracts/hub/browse.ts';
import {
  type Commit,
  type CommitDocument,
  fileKey,
  type HubFile,
  hashOf,
  type ListEntry,
  lfsPointer,
  maxDocumentBytes,
  maxFiles,
} from '../../../contracts/hub/documents.ts';
import {
  commitKey,
  folderOf,
  listKey,
  repositoryKey,
  revisionPrefix,
  sharedPrefix,
} from '../../../contracts/hub/layout.ts';
import { countKeptLists, filesOfLists, isFile, merging } from '../../../contracts/hub/lists.ts';
import { dataSetsLevel } from '../../../contracts/storage/format-level.ts';
import { hubError, isHubError } from '../errors.ts';
import { bodyOf, type Repository } from '../hub-bucket.ts';
import { type Content, findContents, headersWithHash, incomingKey, type LargeFile } from '../incoming.ts';
import { type FileChange, missingContent, withSizes } from './file-changes.ts';
import { copyFile, damagedFile } from './prefix.ts';
import { forgetCommits, inParallel, purgeBelow, removeCommit } from './removal.ts';
import {
  changeRepository,
  findBranch,
  maxRaces,
  newCommitId,
  readAgain,
  refuseMirror,
  tooManyChanges,
  type Writer,
} from './repository.ts';
import { blobId, checkPath, TreeChanges } from './tree.ts';

export type CommitRequest = Pick<Commit, 'title' | 'description' | 'author'> & {
  readonly branch: string;
  /** If set, the commit fails with status 412 unless the id of the branch's head begins with these digits. */
  readonly parentCommit?: string | undefined;
  /** If set, the commit has no parent, so that the history of the branch begins with it. */
  readonly isSquash?: boolean;
  readonly changes: AsyncIterable<FileChange> | Iterable<FileChange>;
  /** A revision with more files shares them with other commits instead of copying them. */
  readonly maxCopiedFiles?: number;
};

/** Even the largest models have fewer files, so their prefixes are complete without a further request. */
const defaultMaxCopiedFiles = 500;
/** The document of a list has fewer bytes than this beside its entries. */
const listOverheadBytes = 32;
const cleanupMs = 60_000;

/**
 * Commits to a branch, and resolves with the id of its new head. If no file changes, or if the head is the result of
 * the same request, the head stays as it is. A client can therefore repeat a request whose reply was lost.
 */
export async function commit(writer: Writer, repository: Repository, request: CommitRequest): Promise<string> {
  refuseMirror(repository);
  findBranch(repository, request.branch);
  const draft = new Draft(writer, repository, request);
  await writer.require('s3:PutObject', repositoryKey(repository), commitKey(repository, draft.id));
  try {
    await draft.begin();
    await draft.receive();
    const head = await draft.publish();
    await draft.removeIncoming().catch(throwIfBug);
    return head;
  } finally {
    // Whatever this cleanup misses is removed later as a leftover.
    await draft.removeUnlessVisible().catch(throwIfBug);
  }
}

type StoredContent = Pick<CommitDocument, 'format' | 'files' | 'lists' | 'total'>;

class Draft {
  readonly id: string;
  readonly #writer: Writer;
  readonly #repository: Repository;
  readonly #request: CommitRequest;
  readonly #changes = new TreeChanges();
  readonly #digest = startHash('sha256');
  /** The hash of each file that this commit has stored, by path. */
  readonly #stored = new Map<string, string>();
  /** The large files that the request names. */
  readonly #large = new Set<HubFile>();
  /** A write that failed may still have moved the branch, so the files must then be kept. */
  #mayBeVisible = false;
  /** Whether the files go to the commit's shared folder. This is decided before the first one is stored. */
  #isShared: boolean | undefined;

  constructor(writer: Writer, repository: Repository, request: CommitRequest) {
    this.id = newCommitId(writer);
    this.#writer = writer;
    this.#repository = repository;
    this.#request = request;
    const { branch, title, description, author, parentCommit, isSquash } = request;
    this.#digest.update(JSON.stringify([branch, title, description, author, parentCommit, isSquash]));
  }

  begin(): Promise<void> {
    const entry = { commit: this.id, since: new Date(this.#writer.clock.wallMs()).toISOString() };
    return changeRepository(this.#writer, this.#repository, ({ document: { unlisted = [] } }) => ({
      unlisted: [...unlisted, entry],
    }));
  }

  /** Reads the changes, and stores the small files among them. */
  async receive(): Promise<void> {
    const { bucket, require } = this.#writer;
    const put = async ({ file, content }: { file: HubFile; content: Uint8Array }) => {
      const key = this.#keyOf(file.path);
      await require('s3:PutObject', key);
      const object = { body: bodyOf(content), headers: headersWithHash(file.oid) };
      await bucket.store.put(bucket.name, key, object, { ...bucket.options, isInternal: true });
    };
    for await (const batch of this.#smallFiles()) {
      this.#isShared ??= await this.#shouldShare();
      await eachBounded(batch, inParallel, put, bucket.options);
    }
  }

  /** Either answer gives a valid commit on any head, so it does not matter that more changes may follow. */
  async #shouldShare(): Promise<boolean> {
    const { bucket } = this.#writer;
    const { branch, maxCopiedFiles = defaultMaxCopiedFiles } = this.#request;
    const head = await bucket.readCommit(this.#repository, findBranch(this.#repository, branch).commit);
    const isLarge = this.#changes.exceed(head?.files ?? [], maxCopiedFiles);
    return isLarge && (await bucket.store.formatLevel(bucket.options)) >= dataSetsLevel;
  }

  /** Records all changes. Yields the small files in batches that need little memory, and have no path twice. */
  async *#smallFiles() {
    const batch = new Map<string, { file: HubFile; content: Uint8Array }>();
    const steps = new Steps();
    let [count, pathBytes, batchBytes] = [0, 0, 0];
    for await (const change of withSizes(this.#writer, this.#repository, this.#request.changes)) {
      if (steps.isPauseDue()) await steps.pause(this.#writer.bucket.options);
      const { path } = change;
      checkPath(this.#repository, path);
      pathBytes += path.length;
      if (++count > 2 * maxFiles || pathBytes > maxDocumentBytes / 2)
        throw hubError('TooLarge', 'The commit has too many changes. Split it into several commits');
      if (change.kind !== 'small') this.#digest.update(JSON.stringify(change));
      if (change.kind === 'deletion') this.#changes.delete(change.of, path);
      if (change.kind === 'large') this.#changes.add(this.#largeFile(change));
      if (change.kind !== 'small') continue;
      const file = { path, size: change.content.byteLength, oid: blobId(change.content) };
      this.#digest.update(JSON.stringify(file));
      this.#changes.add(file);
      this.#stored.set(path, file.oid);
      batch.set(path, { file, content: change.content });
      batchBytes += file.size;
      if (batch.size <= defaultMaxCopiedFiles && batchBytes < 2 ** 22) continue;
      yield batch.values();
      batch.clear();
      batchBytes = 0;
    }
    yield batch.values();
  }

  #largeFile({ path, sha256, size }: LargeFile & { readonly path: string }): HubFile {
    const file = { path, size, oid: blobId(Buffer.from(lfsPointer({ sha256, size }))), sha256 };
    this.#large.add(file);
    return file;
  }

  async #findAgain(file: LargeFile & { readonly path: string }) {
    const repository = await readAgain(this.#writer.bucket, this.#repository);
    const [content] = await findContents(this.#writer, repository, [file], { inAllCommits: true });
    if (content === undefined) throw missingContent(repository, file);
    return content;
  }

  /** Resolves with the head of the branch after the commit. */
  async publish(): Promise<string> {
    const { bucket, clock } = this.#writer;
    const { branch, parentCommit = '', isSquash = false, title, description, author } = this.#request;
    const request = this.#digest.digest('hex');
    for (let races = 0; races < maxRaces; races++) {
      const repository = await readAgain(bucket, this.#repository);
      this.#checkEntry(repository);
      const headId = findBranch(repository, branch).commit;
      try {
        const head = await bucket.readCommit(repository, headId);
        if (head === undefined) throw this.#damaged(commitKey(repository, headId));
        if (head.request === request) return headId;
        if (!headId.startsWith(parentCommit))
          throw hubError(
            'StaleParent',
            `The head of ${branch} is ${headId}, not ${parentCommit}. Fetch it and try again`,
          );
        const { files, changes } = await computeInSteps(this.#changes.applyTo(head.files), bucket.options);
        if (!isSquash && haveSameFiles(files, head.files)) return headId;
        const content = await (this.#isShared
          ? this.#storeChanges(repository, head, files, changes)
          : this.#storeRevision(repository, head, files));
        // A commit is always newer than its parent, whatever the clocks of the nodes say.
        const createdAt = new Date(Math.max(clock.wallMs(), Date.parse(head.createdAt) + 1)).toISOString();
        const about = { parent: isSquash ? undefined : headId, title, description, author, createdAt, request };
        await bucket.writeCommit(repository, { id: this.id, ...about, ...content });
      } catch (error) {
        // The old head may have been pruned since the branch moved on.
        if (
          !isHubError(error, 'FileDamaged') ||
          findBranch(await readAgain(bucket, repository), branch).commit === headId
        )
          throw error;
        continue;
      }
      if (await this.#moveBranch(headId)) return this.id;
    }
    throw tooManyChanges(this.#repository);
  }

  async #storeRevision(repository: Repository, head: Commit, files: readonly HubFile[]): Promise<StoredContent> {
    await this.#storeFiles(repository, head, files);
    return { format: 1, files: await mapInSteps(files, (file) => ({ ...file, folder: undefined })) };
  }

  /** Stores the changed files, and one list that has the changes and replaces the small lists of the head. */
  async #storeChanges(
    repository: Repository,
    head: Commit,
    files: readonly HubFile[],
    changes: readonly ListEntry[],
  ): Promise<StoredContent> {
    const { bucket, require } = this.#writer;
    const folder = folderOf(this.id);
    // No commit refers to the prefix of another one, so that a prune can remove each prefix as a whole.
    const own = head.lists === undefined ? files : changes;
    await require('s3:PutObject', listKey(repository, folder));
    await this.#storeFiles(repository, head, (await computeInSteps(filtering(own, isFile))) as HubFile[]);
    const entries = await mapInSteps(own, (entry): ListEntry => (isFile(entry) ? { ...entry, folder } : entry));
    const sizes = await mapInSteps(entries, (entry) => Buffer.byteLength(JSON.stringify(entry)) + 1);
    const changeBytes = sizes.reduce((sum, bytes) => sum + bytes, listOverheadBytes);
    const mergeFrom = async (kept: number) => {
      const lists = await bucket.readLists(repository, head, kept);
      if (lists === undefined) throw this.#damaged(commitKey(repository, head.id));
      const merge = kept === 0 ? filesOfLists : merging;
      return { kept, list: await computeInSteps<ListEntry[]>(merge([...lists, entries]), bucket.options) };
    };
    // A squash must not keep the names of deleted files.
    const merged = await mergeFrom(this.#request.isSquash ? 0 : countKeptLists(head.lists ?? [], changeBytes));
    const { kept, list } = merged.list.length > maxFiles ? await mergeFrom(0) : merged;
    const bytes = await bucket.writeList(repository, folder, list);
    const lists = [...(head.lists ?? []).slice(0, kept), { folder, bytes }];
    return { format: 2, lists, total: { files: files.length, bytes: totalBytes(files) } };
  }

  /** Makes the objects of this commit equal to `files`. */
  async #storeFiles(repository: Repository, head: Commit, files: readonly HubFile[]): Promise<void> {
    const { bucket } = this.#writer;
    const wanted = new Map<string, string>();
    await mapInSteps(files, (file) => wanted.set(file.path, hashOf(file)));
    const outdated = await computeInSteps(filtering(this.#stored, ([path, hash]) => wanted.get(path) !== hash));
    const remove = async ([path]: [string, string]) => {
      const key = this.#keyOf(path);
      await purgeBelow(bucket, key, (version) => version.key === key);
      this.#stored.delete(path);
    };
    await eachBounded(outdated, inParallel, remove, bucket.options);
    const missing = await computeInSteps(filtering(files, ({ path }) => !this.#stored.has(path)));
    const large = await computeInSteps(filtering(missing, (file) => this.#large.has(file)));
    const queries = await mapInSteps(large, (file) => ({ sha256: hashOf(file), size: file.size }));
    const found = await findContents(this.#writer, repository, queries, { inAllCommits: true });
    const contents = new Map<HubFile, Content | undefined>();
    await mapInSteps(large.entries(), ([at, file]) => contents.set(file, found[at]));
    const store = async (file: HubFile) => {
      const { path, sha256, size } = file;
      const source = fileKey(repository, head, file);
      if (sha256 === undefined || !this.#large.has(file)) {
        if (!(await this.#copy(source, file))) throw this.#damaged(source);
        return;
      }
      // Another commit may take the content from `incoming/` into a branch between the search and the copy.
      for (let races = 0; races < maxRaces; races++) {
        const content = (races === 0 && contents.get(file)) || (await this.#findAgain({ path, sha256, size }));
        if (await this.#copy(content.key, file)) return;
      }
      throw tooManyChanges(repository);
    };
    await eachBounded(missing, inParallel, store, bucket.options);
  }

  /** Resolves with false if the source is missing. */
  async #copy(source: string, file: HubFile): Promise<boolean> {
    const { bucket, require } = this.#writer;
    const key = this.#keyOf(file.path);
    await require('s3:GetObject', source);
    await require('s3:PutObject', key);
    const isCopied = await copyFile(bucket, file, { source, key });
    if (isCopied) this.#stored.set(file.path, hashOf(file));
    return isCopied;
  }

  /** Resolves with false if the branch is no longer at `headId`. */
  async #moveBranch(headId: string): Promise<boolean> {
    const { branch } = this.#request;
    await changeRepository(this.#writer, this.#repository, (repository) => {
      this.#checkEntry(repository);
      this.#mayBeVisible = false;
      if (findBranch(repository, branch).commit !== headId) return undefined;
      this.#mayBeVisible = true;
      const { branches, unlisted = [] } = repository.document;
      const moved = findBranch(repository, branch);
      return {
        branches: branches.map((each) => (each === moved ? { ...each, commit: this.id } : each)),
        unlisted: unlisted.filter((each) => each.commit !== this.id),
      };
    });
    return this.#mayBeVisible;
  }

  #checkEntry({ id, document: { unlisted = [] } }: Repository): void {
    if (unlisted.some((each) => each.commit === this.id && each.isDiscarded !== true)) return;
    throw hubError('RepoNotFound', `${id} was deleted during the commit, or the commit took too long`);
  }

  /** The uploaded files would otherwise keep their space after a prune, until they are removed as leftovers. */
  async removeIncoming(): Promise<void> {
    const { bucket, may } = this.#writer;
    if (!this.#mayBeVisible) return;
    const keys = new Set<string>();
    await mapInSteps(this.#large, (file) => {
      if (this.#stored.get(file.path) === file.sha256) keys.add(incomingKey(this.#repository, hashOf(file)));
    });
    const remove = async (key: string) => {
      if (await may('s3:DeleteObject', key)) await purgeBelow(bucket, key, (version) => version.key === key);
    };
    await eachBounded(keys, inParallel, remove, bucket.options);
  }

  async removeUnlessVisible(): Promise<void> {
    if (this.#mayBeVisible) return;
    using limit = deadline(this.#writer.clock, cleanupMs, 'removing a failed commit');
    const bucket = this.#writer.bucket.withSignal(limit.signal);
    await removeCommit(bucket, this.#repository, this.id, purgeBelow);
    if (this.#isShared) {
      await purgeBelow(bucket, listKey(this.#repository, folderOf(this.id)));
      await purgeBelow(bucket, this.#keyOf(''));
    }
    await forgetCommits({ ...this.#writer, bucket }, this.#repository, new Set([this.id]));
  }

  #keyOf(path: string): string {
    const place = this.#repository;
    return (this.#isShared ? sharedPrefix(place, folderOf(this.id)) : revisionPrefix(place, this.id)) + path;
  }

  #damaged(key: string) {
    return damagedFile(this.#writer.bucket, key);
  }
}

function haveSameFiles(left: readonly HubFile[], right: readonly HubFile[]): boolean {
  const isSame = (file: HubFile, at: number) => file.path === right[at]?.path && file.oid === right[at].oid;
  return left.length === right.length && left.every(isSame);
}
