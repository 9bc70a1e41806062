/**
 * Keeps the bucket's list of namespaces (contracts/hub/namespaces.ts) in step with its repositories. A namespace
 * enters the list before its first repository is created. Repositories that were copied in over S3 have no entry, so
 * the bucket is searched whenever the list does not know a namespace.
 */

import { Steps } from '../../base/async/steps.ts';
import { isCopysetError, throwIfBug } from '../../base/errors.ts';
import { sh } from '../../base/shell.ts';
import { repositoryRoots } from '../../contracts/hub/browse.ts';
import { isRepositoryId, type RepositoryName, type RepositoryType } from '../../contracts/hub/layout.ts';
import {
  foundByServer,
  type HubNamespaces,
  type NamespaceState,
  namespaceOf,
  noNamespaces,
  stateOf,
} from '../../contracts/hub/namespaces.ts';
import { hubError } from './errors.ts';
import { type HubBucket, type Repository, unlessDamaged } from './hub-bucket.ts';
import { foldersBelow } from './listings.ts';
import type { HubCall } from './route.ts';

/** A search for a namespace narrows its prefix until at most this many folders are left. */
const foldersPerListing = 32;

export async function readNamespaces({ store, name, options }: HubBucket): Promise<HubNamespaces> {
  return (await store.headBucket(name, options)).hubNamespaces ?? noNamespaces;
}

/** Yields the spellings of `namespace` that begin with `start` and may be in `root`. Keys are case-sensitive. */
async function* spellings(bucket: HubBucket, root: string, namespace: string, start = ''): AsyncGenerator<string> {
  const next = namespace[start.length];
  if (next === undefined) return yield start;
  const query = { prefix: root + start, delimiter: '/', after: '', limit: foldersPerListing };
  const page = await bucket.store.list(bucket.name, query, bucket.options);
  if (page.next === undefined)
    return yield* page.commonPrefixes
      .map((each) => each.slice(root.length, -1))
      .filter((id) => namespaceOf({ id }) === namespace);
  for (const character of new Set([next, next.toUpperCase()]))
    yield* spellings(bucket, root, namespace, start + character);
}

/**
 * Yields the repositories of a namespace, however it is capitalized, and by default of all types. It yields undefined
 * for a folder without a valid document, so that the caller can limit the search.
 */
export async function* repositoriesOf(
  bucket: HubBucket,
  namespace: string,
  type?: RepositoryType,
): AsyncGenerator<Repository | undefined> {
  const steps = new Steps();
  for (const { root, ...kind } of repositoryRoots.filter((each) => each.type === (type ?? each.type))) {
    for await (const spelling of spellings(bucket, root, namespace)) {
      for await (const name of foldersBelow(bucket, `${root}${spelling}/`)) {
        if (steps.isPauseDue()) await steps.pause(bucket.options);
        const place = { ...kind, id: `${spelling}/${name}` };
        yield isRepositoryId(place.id) ? await bucket.readRepository(place).catch(unlessDamaged) : undefined;
      }
    }
  }
}

/** Says whether the namespace has any mirrored repository, only uploaded ones, or none at all. */
export async function surveyNamespace(bucket: HubBucket, namespace: string): Promise<'mirrored' | 'own' | undefined> {
  let found: 'own' | undefined;
  for await (const repository of repositoriesOf(bucket, namespace)) {
    if (repository === undefined) continue;
    if (repository.document.upstream !== undefined) return 'mirrored';
    found = 'own';
  }
  return found;
}

async function note(
  { store, name, options }: HubBucket,
  namespace: string,
  state: NamespaceState,
  by: string,
): Promise<void> {
  await store.changeBucket(name, { hubNamespaces: { note: { name: namespace, state, by } } }, options);
}

/** Records a namespace that has only uploaded repositories. If that fails, the next search tries again. */
export async function noteLocalNamespace(bucket: HubBucket, namespace: string): Promise<void> {
  await note(bucket, namespace, 'local', foundByServer).catch(throwIfBug);
}

/**
 * Adds the namespace of an uploaded repository to the list, unless the list is full. Call this before a repository is
 * removed, because it may be the last evidence that its namespace is local.
 */
export async function rememberNamespace(bucket: HubBucket, name: RepositoryName): Promise<void> {
  const namespace = namespaceOf(name);
  if (stateOf(await readNamespaces(bucket), namespace) !== undefined) return;
  const state = (await surveyNamespace(bucket, namespace)) === 'mirrored' ? 'mixed' : 'local';
  await note(bucket, namespace, state, foundByServer).catch((error: unknown) =>
    isFull(error) ? undefined : Promise.reject(error),
  );
}

/** Rejects unless a repository may get this name, and adds its namespace to the list. */
export async function admitNamespace({ bucket, identity, mirror }: HubCall, name: RepositoryName): Promise<void> {
  const [namespace, namespaces] = [namespaceOf(name), await readNamespaces(bucket)];
  const state = stateOf(namespaces, namespace);
  const found = state === undefined ? await surveyNamespace(bucket, namespace) : undefined;
  if (namespaces.isRestricted === true && state !== 'local' && found !== 'own') {
    const command = sh`copyset hub namespaces --local ${namespace} --bucket ${bucket.name}`;
    throw hubError(
      'Forbidden',
      `${namespace} is not a local namespace. Choose another one, or ask an administrator to run \`${command}\``,
    );
  }
  if (state !== undefined) return;
  try {
    await note(bucket, namespace, found === 'mirrored' ? 'mixed' : 'local', authorOf(identity));
  } catch (error) {
    if (!isFull(error)) throw error;
    // A bucket without an upstream needs no entry, and must not get a limit on its namespaces.
    if (mirror !== undefined) throw hubError('Forbidden', (error as Error).message);
  }
}

/**
 * Records a namespace before an import, so that its other names are served as before. Without an entry, it would become
 * local with its last mirror, or stop being local with its first one. Rejects with status 403 if the list is full.
 */
export async function keepNamespace({ bucket, identity }: HubCall, name: RepositoryName): Promise<void> {
  const namespace = namespaceOf(name);
  if (stateOf(await readNamespaces(bucket), namespace) !== undefined) return;
  const state = (await surveyNamespace(bucket, namespace)) === 'own' ? 'local' : 'mixed';
  await note(bucket, namespace, state, authorOf(identity)).catch((error: unknown) =>
    Promise.reject(isFull(error) ? hubError('Forbidden', (error as Error).message) : error),
  );
}

function authorOf(identity: HubCall['identity']): string {
  return identity.kind === 'anonymous' ? 'anonymous' : identity.accessKeyId;
}

function isFull(error: unknown): boolean {
  return isCopysetError(error, 'request.too_large') && error.details.reason === 'namespaces';
}
