/** Finds the repository and the revision that a request names, and checks that its sender may read them. */
import type { CopysetError } from '../../base/errors.ts';
import { type Commit, fileKey, type HubFile, resolveRevision } from '../../contracts/hub/documents.ts';
import {
  isRepositoryId,
  type RepositoryName,
  type RepositoryType,
  repositoryKey,
  revisionPrefix,
} from '../../contracts/hub/layout.ts';
import { tokenAdvice } from './authenticate.ts';
import { fileIn } from './changes/tree.ts';
import { hubError } from './errors.ts';
import type { HubBucket, Repository } from './hub-bucket.ts';
import { commitIds } from './listings.ts';
import type { HubCall } from './route.ts';

export type Revision = { readonly repository: Repository; readonly commit: Commit };

export function nameOf({ params: { type, id = '' } }: Pick<HubCall, 'params'>): RepositoryName {
  if (!isRepositoryId(id)) throw hubError('RepoNotFound', `${id} is not a valid name for a repository`);
  return { type: type as RepositoryType, id };
}

/**
 * A private repository comes first, so that nobody can hide it behind a public one of the same name. It does not
 * if it is deleted, as it is during a change of visibility. With `sender`, a large document is read only if that
 * sender may read it.
 */
export async function readEither(
  { bucket }: Pick<HubCall, 'bucket'>,
  name: RepositoryName,
  sender?: HubCall,
): Promise<Repository | undefined> {
  const read = (isPrivate: boolean) => {
    const place = { ...name, isPrivate };
    return bucket.readRepository(place, async () => {
      if (sender && !(await sender.may('s3:GetObject', repositoryKey(place)))) throw unreadable(sender, name, false);
    });
  };
  const hidden = await read(true);
  return hidden === undefined || hidden.document.isDeleted === true ? ((await read(false)) ?? hidden) : hidden;
}

/** As on the Hub, a repository that the sender may not read looks like one that does not exist. */
export async function findRepository(call: HubCall, name = nameOf(call)): Promise<Repository> {
  const named = await readEither(call, name, call);
  const repository = call.isWrite ? named : await followAlias(call, named);
  if (repository !== undefined && repository.document.isDeleted !== true && (await mayRead(call, repository)))
    return repository;
  throw unreadable(call, name, repository?.document.isGated === true);
}

/** A mirror has an alias for each other name under which clients have asked for a repository. */
export async function followAlias(call: HubCall, named: Repository | undefined): Promise<Repository | undefined> {
  const id = named?.document.aliasOf;
  return named === undefined || id === undefined ? named : await readEither(call, { type: named.type, id }, call);
}

/** The error for a repository that does not exist, or that the sender may not read. */
export function unreadable(call: HubCall, name: RepositoryName, isGated: boolean): CopysetError {
  const advice = call.identity.kind === 'anonymous' ? `. ${tokenAdvice}` : '';
  if (isGated) return hubError('GatedRepo', `${name.id} is gated, and needs a key that may read it${advice}`);
  return hubError('RepoNotFound', `${name.id} does not exist in bucket ${call.bucket.name}, or is private${advice}`);
}

export async function mayRead(call: HubCall, repository: Repository): Promise<boolean> {
  return await call.may('s3:GetObject', repositoryKey(repository));
}

/** Finds the route's parameter `revision`, which is a branch, a tag or a commit id. The default is `main`. */
export async function findRevision(call: HubCall): Promise<Revision> {
  const { revision = 'main' } = call.params;
  const repository = await findRepository(call);
  const commit = await readRevision(call.bucket, repository, revision);
  if (commit === undefined) throw hubError('RevisionNotFound', `${repository.id} has no revision ${revision}`);
  return { repository, commit };
}

/** Reads the commit that a branch, a tag, or a whole or short commit id names. */
export async function readRevision(bucket: HubBucket, repository: Repository, revision: string) {
  const idsWith = (digits: string) => Array.fromAsync(commitIds(bucket, repository, digits));
  const id = await resolveRevision(repository.document, revision, idsWith);
  return id === undefined ? undefined : await bucket.readCommit(repository, id);
}

export function fileAt(commit: Commit, path: string): HubFile | undefined {
  return fileIn(commit.files, path);
}

/**
 * Returns the keys for which a reader of the file needs `s3:GetObject`. A policy for the prefix of a commit applies
 * before that prefix is filled, too.
 */
export function keysToRead({ repository, commit }: Revision, file: HubFile): string[] {
  return [...new Set([revisionPrefix(repository, commit.id) + file.path, fileKey(repository, commit, file)])];
}
