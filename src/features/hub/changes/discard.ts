/**
 * Drops old commits or a whole repository, while clients may be committing to it or creating refs.
 *
 * 1. One conditional write enters the commits into the list `unlisted` as discarded. From then on they are not served,
 *    and no ref can name them. If anything else has changed the repository first, the commits are chosen again.
 * 2. Their objects are deleted, then the shared files that no other commit uses, and then their entries. If the server
 *    dies first, leftovers.ts finishes that.
 */
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { totalBytes } from '../../../contracts/hub/browse.ts';
import type { RepositoryDocument } from '../../../contracts/hub/documents.ts';
import {
  commitKey,
  incomingPrefix,
  isCommitId,
  listsPrefix,
  type RepositoryPlace,
  repositoryKey,
  repositoryPrefix,
  revisionPrefix,
  sharedPrefix,
} from '../../../contracts/hub/layout.ts';
import type { PruneRequest, PruneResult } from '../../../contracts/hub/prune.ts';
import { isQuotaError } from '../../../store/catalog/quotas.ts';
import { isHubError } from '../errors.ts';
import { type HubBucket, type Repository, unlessDamaged } from '../hub-bucket.ts';
import { commitIds, foldersBelow, objectsBelow, uploadsBelow } from '../listings.ts';
import { rememberNamespace } from '../namespaces.ts';
import { commit } from './commit.ts';
import { abortUpload, deleteBelow, finishRemovals, purgeBelow, removeCommit } from './removal.ts';
import { changeRepository, findBranch, namedCommits, readAgain, tooManyChanges, type Writer } from './repository.ts';

/** Keeps the commits that branches and tags name, and the `keep` newest commits. */
export async function prune(writer: Writer, place: RepositoryPlace, { keep, dryRun, only }: PruneRequest) {
  const confirmed = only && new Set(only);
  const describe = describer(writer.bucket, place);
  const result: PruneResult = { removed: [], kept: 0 };
  const choose = async ({ document }: Repository) => {
    const unlisted = new Set(document.unlisted?.map((each) => each.commit));
    const all = [];
    for (const id of await storedCommits(writer.bucket, place)) if (!unlisted.has(id)) all.push(await describe(id));
    all.sort((left, right) => Date.parse(right.createdAt) - Date.parse(left.createdAt));
    const named = new Set(namedCommits(document));
    const old = all.slice(keep).filter(({ id }) => !named.has(id) && confirmed?.has(id) !== false);
    result.removed = old.map(({ id, title, createdAt, files, bytes }) => ({ id, title, createdAt, files, bytes }));
    result.kept = all.length - old.length;
    return old.map(({ id }) => id);
  };
  await (dryRun ? choose(await readAgain(writer.bucket, place)) : discard(writer, place, choose));
  return result;
}

type Squash = { readonly branch: string; readonly title: string; readonly author: string };

/** Replaces the history of a branch with one commit. Old commits stay if another ref has them in its history. */
export async function squash(writer: Writer, repository: Repository, request: Squash): Promise<string> {
  const parentCommit = findBranch(repository, request.branch).commit;
  await writer.require('s3:DeleteObject', commitKey(repository, parentCommit));
  const describe = describer(writer.bucket, repository);
  const historyOf = async (ids: readonly string[]) => {
    const history = new Set(ids);
    for (const id of history) history.add((await describe(id)).parent ?? id);
    return history;
  };
  const orphansOf = async (document: RepositoryDocument) => [
    ...(await historyOf([parentCommit])).difference(await historyOf(namedCommits(document))),
  ];
  // A refusal must come before the branch moves.
  const branches = repository.document.branches.filter(({ name }) => name !== request.branch);
  const allowed = new Set(await orphansOf({ ...repository.document, branches }));
  for (const id of allowed) await requireDiscard(writer, repository, id);
  await requireSharedDeletion(writer, repository);
  const head = await commit(writer, repository, { ...request, parentCommit, isSquash: true, changes: [] });
  await discard(writer, repository, ({ document }) => orphansOf(document), allowed);
  return head;
}

/**
 * Deletes the repository. Commits that are running fail. A deletion that was interrupted can be repeated. With
 * `expectedEtag`, it rejects with `precondition_failed` if the repository has changed.
 */
export async function deleteRepository(writer: Writer, place: RepositoryPlace, expectedEtag?: string): Promise<void> {
  const { bucket } = writer;
  await writer.require('s3:PutObject', repositoryKey(place));
  await requireDeletion(writer, repositoryPrefix(place));
  const stored = await bucket.readRepository(place).catch(unlessDamaged);
  if (stored !== undefined && stored.document.upstream === undefined) await rememberNamespace(bucket, place);
  const all = async ({ etag, document: { unlisted = [] } }: Repository) => {
    if (etag !== (expectedEtag ?? etag)) throw new CopysetError('precondition_failed', `${place.id} has changed`);
    return [...new Set([...(await storedCommits(bucket, place)), ...unlisted.map((each) => each.commit)])];
  };
  const removeUnmarked = async (error: unknown) => {
    if (isHubError(error, 'RepoNotFound')) return;
    if (!isCopysetError(error, 'format.damaged') && !lacksSpace(error)) throw error;
    // The document goes last. Until then nobody can create the repository anew, and the deletion can be repeated.
    await deleteBelow(bucket, repositoryPrefix(place), repositoryKey(place));
    await bucket.store.delete(bucket.name, repositoryKey(place), bucket.options);
  };
  for await (const upload of uploadsBelow(bucket, repositoryPrefix(place))) await abortUpload(bucket, upload);
  await purgeBelow(bucket, incomingPrefix(place));
  await mark(writer, place, all, { isDeleted: true, movedFrom: undefined, branches: [], tags: [] }).catch(
    removeUnmarked,
  );
  await finishRemovals(writer, place);
}

type Choose = (repository: Repository) => Promise<readonly string[]>;

async function discard(
  writer: Writer,
  place: RepositoryPlace,
  choose: Choose,
  allowed = new Set<string>(),
): Promise<void> {
  const chooseAllowed: Choose = async (repository) => {
    const ids = await choose(repository);
    for (const id of new Set(ids).difference(allowed)) {
      await requireDiscard(writer, place, id);
      allowed.add(id);
    }
    return ids;
  };
  await writer.require('s3:PutObject', repositoryKey(place));
  await requireSharedDeletion(writer, place);
  await mark(writer, place, chooseAllowed).catch(async (error: unknown) => {
    if (!lacksSpace(error)) throw error;
    const before = await readAgain(writer.bucket, place);
    const ids = await chooseAllowed(before);
    if ((await readAgain(writer.bucket, place)).etag !== before.etag) throw tooManyChanges(place);
    for (const id of ids) await removeCommit(writer.bucket, place, id);
  });
  await finishRemovals(writer, place, true);
}

async function requireDiscard(writer: Writer, place: RepositoryPlace, id: string): Promise<void> {
  await writer.require('s3:DeleteObject', commitKey(place, id));
  await requireDeletion(writer, revisionPrefix(place, id));
}

/** Which of the shared objects are unused is known only after the first step, so all of them are checked. */
async function requireSharedDeletion(writer: Writer, place: RepositoryPlace): Promise<void> {
  for (const prefix of [listsPrefix(place), sharedPrefix(place)]) await requireDeletion(writer, prefix);
}

/** A full bucket has no space for the entries, and its users prune to free some. The document has a limit, too. */
function lacksSpace(error: unknown): boolean {
  return isQuotaError(error) || isHubError(error, 'TooLarge');
}

function mark(writer: Writer, place: RepositoryPlace, choose: Choose, more?: Partial<RepositoryDocument>) {
  return changeRepository(writer, place, async (repository) => {
    const ids = new Set(await choose(repository));
    if (ids.size === 0 && more === undefined) return undefined;
    const since = new Date(writer.clock.wallMs()).toISOString();
    const others = repository.document.unlisted?.filter((each) => !ids.has(each.commit)) ?? [];
    return { ...more, unlisted: [...others, ...ids.values().map((id) => ({ commit: id, since, isDiscarded: true }))] };
  });
}

/** The permissions are checked before the first step, because the server may take the second one on its own. */
async function requireDeletion({ bucket, require }: Writer, prefix: string): Promise<void> {
  for await (const { key } of objectsBelow(bucket, prefix)) await require('s3:DeleteObject', key);
}

/** Returns the ids of the commits that have a document or files. */
async function storedCommits(bucket: HubBucket, place: RepositoryPlace): Promise<Set<string>> {
  const folders = await Array.fromAsync(foldersBelow(bucket, repositoryPrefix(place)));
  return new Set([...(await Array.fromAsync(commitIds(bucket, place))), ...folders.filter(isCommitId)]);
}

/**
 * Returns a function that reads each commit once. Files without a document count as the oldest commit. That answer is
 * not remembered, because the commit may be running.
 */
function describer(bucket: HubBucket, place: RepositoryPlace) {
  const read = async (id: string) => {
    const found = await bucket.readCommitDocument(place, id);
    const { title = '', createdAt = new Date(0).toISOString(), files = [], parent } = found ?? {};
    const total = found?.total ?? { files: files.length, bytes: totalBytes(files) };
    return { id, parent, title, createdAt, ...total, hasDocument: found !== undefined };
  };
  const known = new Map<string, Awaited<ReturnType<typeof read>>>();
  return async (id: string) => {
    const described = known.get(id) ?? (await read(id));
    if (described.hasDocument) known.set(id, described);
    return described;
  };
}
