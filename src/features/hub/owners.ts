/**
 * Keeps the bucket's list of owners (clients/hub/format/owners.ts) in step with its repositories. An owner enters the
 * list before its first repository is created. The repositories of an earlier version, and those that were copied in
 * over S3, have no entry, so the bucket is searched whenever the list does not know an owner.
 */
import { afterTurn } from '../../base/clock.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { repositoryRoots } from '../../clients/hub/format/browse.ts';
import { isRepositoryId, type RepositoryName, type RepositoryType } from '../../clients/hub/format/layout.ts';
import {
  foundByServer,
  type HubOwners,
  noOwners,
  type OwnerState,
  ownerOf,
  stateOf,
} from '../../clients/hub/format/owners.ts';
import { hubError } from './errors.ts';
import { type HubBucket, type Repository, unlessDamaged } from './hub-bucket.ts';
import { foldersBelow } from './listings.ts';
import type { HubCall } from './route.ts';

/** A search for an owner narrows its prefix until at most this many folders are left. */
const foldersPerListing = 32;

export async function readOwners({ store, name, options }: HubBucket): Promise<HubOwners> {
  return (await store.headBucket(name, options)).hubOwners ?? noOwners;
}

/** Yields the spellings of `owner` that begin with `start` and may be in `root`. Keys are sorted with their case. */
async function* spellings(bucket: HubBucket, root: string, owner: string, start = ''): AsyncGenerator<string> {
  const next = owner[start.length];
  if (next === undefined) return yield start;
  const query = { prefix: root + start, delimiter: '/', after: '', limit: foldersPerListing };
  const page = await bucket.store.list(bucket.name, query, bucket.options);
  if (page.next === undefined)
    return yield* page.commonPrefixes
      .map((each) => each.slice(root.length, -1))
      .filter((id) => ownerOf({ id }) === owner);
  await new Promise<void>(afterTurn);
  for (const character of new Set([next, next.toUpperCase()])) yield* spellings(bucket, root, owner, start + character);
}

/**
 * Yields the repositories of an owner, in any case, and by default of all types. It yields undefined for a folder
 * without a valid document, so that the caller can limit the search.
 */
export async function* repositoriesOf(
  bucket: HubBucket,
  owner: string,
  type?: RepositoryType,
): AsyncGenerator<Repository | undefined> {
  for (const { root, ...kind } of repositoryRoots.filter((each) => each.type === (type ?? each.type))) {
    for await (const spelling of spellings(bucket, root, owner)) {
      for await (const name of foldersBelow(bucket, `${root}${spelling}/`)) {
        const place = { ...kind, id: `${spelling}/${name}` };
        yield isRepositoryId(place.id) ? await bucket.readRepository(place).catch(unlessDamaged) : undefined;
        // A local catalog answers without I/O, so other requests would not get a turn.
        await new Promise<void>(afterTurn);
      }
    }
  }
}

/** Says whether the owner has a mirrored repository, or else own ones, or none at all. */
export async function surveyOwner(bucket: HubBucket, owner: string): Promise<'mirrored' | 'own' | undefined> {
  let found: 'own' | undefined;
  for await (const repository of repositoriesOf(bucket, owner)) {
    if (repository === undefined) continue;
    if (repository.document.upstream !== undefined) return 'mirrored';
    found = 'own';
  }
  return found;
}

async function note({ store, name, options }: HubBucket, owner: string, state: OwnerState, by: string): Promise<void> {
  await store.changeBucket(name, { hubOwners: { note: { name: owner, state, by } } }, options);
}

/** Enters an owner for which `surveyOwner` has found only own repositories. If that fails, the next search does it. */
export async function noteLocalOwner(bucket: HubBucket, owner: string): Promise<void> {
  await note(bucket, owner, 'local', foundByServer).catch(throwIfBug);
}

/**
 * Enters the owner of an own repository into the list, unless the list is full. Call this before a repository is
 * removed, because it may be the last evidence that its owner is local.
 */
export async function rememberOwner(bucket: HubBucket, name: RepositoryName): Promise<void> {
  const owner = ownerOf(name);
  if (stateOf(await readOwners(bucket), owner) !== undefined) return;
  const state = (await surveyOwner(bucket, owner)) === 'mirrored' ? 'mixed' : 'local';
  await note(bucket, owner, state, foundByServer).catch((error: unknown) =>
    isFull(error) ? undefined : Promise.reject(error),
  );
}

/** Rejects unless a repository may get this name, and enters its owner into the list. */
export async function admitOwner({ bucket, identity, mirror }: HubCall, name: RepositoryName): Promise<void> {
  const [owner, owners] = [ownerOf(name), await readOwners(bucket)];
  const state = stateOf(owners, owner);
  const found = state === undefined ? await surveyOwner(bucket, owner) : undefined;
  if (owners.isRestricted === true && state !== 'local' && found !== 'own') {
    const command = `copyset hub owners --local ${owner} --bucket ${bucket.name}`;
    throw hubError(
      'Forbidden',
      `${owner} is not a local owner. Choose another one, or ask an administrator to run \`${command}\``,
    );
  }
  if (state !== undefined) return;
  const by = identity.kind === 'anonymous' ? 'anonymous' : identity.accessKeyId;
  try {
    await note(bucket, owner, found === 'mirrored' ? 'mixed' : 'local', by);
  } catch (error) {
    if (!isFull(error)) throw error;
    // A bucket without an upstream needs no entry, and must not get a limit on its owners.
    if (mirror !== undefined) throw hubError('Forbidden', (error as Error).message);
  }
}

function isFull(error: unknown): boolean {
  return isCopysetError(error, 'request.too_large') && error.details.reason === 'owners';
}
