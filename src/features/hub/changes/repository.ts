/** Creates a repository and changes its document. Every change is one conditional write, so no lock is needed. */
import { hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { Commit, RepositoryDocument } from '../../../contracts/hub/documents.ts';
import { commitKey, type RepositoryPlace, repositoryKey } from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';
import type { HubBucket, Repository } from '../hub-bucket.ts';
import type { HubCall } from '../route.ts';

/** What a change needs. An HTTP request has all of it. */
export type Writer = Pick<HubCall, 'bucket' | 'clock' | 'random' | 'may' | 'require'>;

/** In each round of a race one writer wins, so this many writers can change a repository at the same moment. */
export const maxRaces = 100;

/** Commit ids are random, so that no two attempts to commit ever write to the same prefix. */
export function newCommitId({ random }: Pick<Writer, 'random'>): string {
  return hex(random.bytes(20));
}

/** Creates a repository whose branch `main` has no files. Resolves with false if it exists. */
export async function createRepository(writer: Writer, place: RepositoryPlace, author?: string): Promise<boolean> {
  const { bucket, clock } = writer;
  const createdAt = new Date(clock.wallMs()).toISOString();
  const commit: Commit = { format: 1, id: newCommitId(writer), title: 'Initial commit', author, createdAt, files: [] };
  const key = commitKey(place, commit.id);
  await writer.require('s3:PutObject', repositoryKey(place), key);
  await bucket.writeCommit(place, commit);
  const branches = [{ name: 'main', commit: commit.id }];
  if (await bucket.writeRepository(place, { format: 1, createdAt, branches, tags: [] })) return true;
  await bucket.store.delete(bucket.name, key, bucket.options);
  return false;
}

/** Reads the current document. Rejects if the repository was deleted since the request found it. */
export async function readAgain(bucket: HubBucket, place: RepositoryPlace): Promise<Repository> {
  const repository = await bucket.readRepository(place);
  if (repository === undefined || repository.document.isDeleted === true)
    throw hubError('RepoNotFound', `${place.id} has just been deleted`);
  return repository;
}

type Change = Partial<RepositoryDocument> | undefined;

/**
 * Writes the fields that `decide` returns, unless it returns undefined. If another change comes first, `decide` is
 * called again. So whatever it has found out about refs and commits is still true when its change takes effect.
 */
export async function changeRepository(
  { bucket, clock, random }: Pick<Writer, 'bucket' | 'clock' | 'random'>,
  place: RepositoryPlace,
  decide: (repository: Repository) => Change | Promise<Change>,
): Promise<void> {
  for (let races = 0; races < maxRaces; races++) {
    const repository = await readAgain(bucket, place);
    const change = await decide(repository);
    if (change === undefined) return;
    const { document } = repository;
    // The counter makes the ETag differ from all earlier ones, even if a change undoes another.
    if (await bucket.writeRepository(repository, { ...document, ...change, changes: (document.changes ?? 0) + 1 }))
      return;
    await clock.sleep(random.float() * 5 * races, bucket.options);
  }
  throw tooManyChanges(place);
}

export function tooManyChanges({ id }: RepositoryPlace): CopysetError {
  return new CopysetError('busy', `Too many clients are changing ${id} at once; try again`, {
    details: { what: 'hub' },
  });
}

/** Throws if clients cannot upload to the repository. */
export function refuseMirror({ id, document: { upstream } }: Repository): void {
  if (upstream === undefined) return;
  throw hubError('Forbidden', `${id} is a mirror of ${upstream}, and cannot be changed. Upload under another name`);
}

/** `branch` may begin with `refs/heads/`. Throws if there is no such branch. */
export function findBranch({ id, document }: Repository, branch: string): RepositoryDocument['branches'][number] {
  const found = document.branches.find(({ name }) => name === branch || `refs/heads/${name}` === branch);
  if (found !== undefined) return found;
  throw hubError('RevisionNotFound', `${id} has no branch ${branch}. Only a branch can be changed; create it first`);
}

/** Returns the ids of the commits that branches and tags name. */
export function namedCommits({ branches, tags }: RepositoryDocument): string[] {
  return [...branches, ...tags].map((ref) => ref.commit);
}
