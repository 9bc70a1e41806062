/**
 * Removes what interrupted uploads, commits, moves and deletions have left in a bucket. Other applications may use the
 * same bucket, so this code touches only folders named `.hub/incoming/`, the commits that a repository lists as
 * unlisted, the shared files that such a repository no longer uses, and the open uploads of a mirror. It also records
 * the namespaces of uploaded repositories in the bucket's list.
 */

import { throwIfAborted } from '../../../base/async/abort.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { repositoryRoots } from '../../../contracts/hub/browse.ts';
import {
  incomingPrefix,
  isRepositoryId,
  noNamespace,
  type RepositoryPlace,
  repositoryPrefix,
} from '../../../contracts/hub/layout.ts';
import { namespaceOf } from '../../../contracts/hub/namespaces.ts';
import { defineRecord, required, textField } from '../../../store/catalog/codec.ts';
import { JobPosition } from '../../../store/catalog/positions.ts';
import type { RecentConfirmation } from '../../../store/catalog/stored.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { ListedBucket, ObjectStore } from '../../../store/object/store.ts';
import { DocumentCache } from '../document-cache.ts';
import { HubBucket } from '../hub-bucket.ts';
import { foldersBelow, uploadsBelow } from '../listings.ts';
import { rememberNamespace } from '../namespaces.ts';
import { abortUpload, type Cleaner, finishRemovals, purgeBelow } from './removal.ts';
import { changeRepository } from './repository.ts';

/** An upload must be committed within this time. It is long enough for terabytes on a slow link, and for a weekend. */
export const graceMs = 3 * 24 * 60 * 60 * 1000;

const codec = defineRecord('position of the cleanup of hubs', 1, { after: required(1, textField) });

/** Keeps the name of the last bucket that was cleaned, so that a restart continues after it. */
export function cleanupPosition(context: Pick<ObjectContext, 'kv' | 'clock'>) {
  return new JobPosition(context, { job: 'hub-cleanup', codec });
}

type Dependencies = Omit<Cleaner, 'bucket'> & {
  readonly store: ObjectStore;
  readonly signal: AbortSignal;
  readonly confirmation?: RecentConfirmation | undefined;
  /** The date by which leftovers age. By default, that of `clock`. */
  readonly nowMs?: number;
  /** Receives the error of each repository or bucket that could not be cleaned. */
  readonly onSkipped: (error: CopysetError) => void;
  readonly position?: ReturnType<typeof cleanupPosition>;
  /** Counts the buckets. */
  readonly progress?: { expect(left: number): void; advance(done: number): void };
};

/**
 * Cleans all buckets. Open uploads are not replicated, so each site removes its own, but only a bucket's home removes
 * objects. If one repository fails, the others are still cleaned, and the first error is thrown at the end. Errors
 * that a bucket's users can cause, as with a damaged document or a locked object, are only passed to `onSkipped`.
 */
export async function removeLeftovers(deps: Dependencies): Promise<void> {
  const { store, clock, random, signal, progress, nowMs, onSkipped, confirmation, position } = deps;
  const beforeMs = (nowMs ?? clock.wallMs()) - graceMs;
  let failure: CopysetError | undefined;
  const skip = (path: string) => (cause: unknown) => {
    throwIfBug(cause);
    throwIfAborted(signal);
    const { code, kind, message } = toCopysetError(cause);
    const error = new CopysetError(code, `s3://${path} cannot be cleaned: ${message}`, { cause });
    onSkipped(error);
    if (code !== 'format.damaged' && kind !== 'request') failure ??= error;
  };
  const cleanBucket = async ({ name, replicaOf }: ListedBucket) => {
    const bucket = new HubBucket({ store, name, documents: new DocumentCache() }, { signal });
    await abortOldUploads(bucket, beforeMs);
    if (replicaOf !== undefined) return;
    const cleaner = { bucket, clock, random, confirmation, surveyed: new Set<string>() };
    for await (const place of placesIn(bucket)) {
      progress?.advance(0);
      await cleanRepository(cleaner, place, beforeMs).catch(skip(`${name}/${repositoryPrefix(place)}`));
    }
  };
  const { after = '' } = (await position?.read({ signal })) ?? {};
  const buckets = (await store.listBuckets({ signal })).filter(({ name }) => name > after);
  progress?.expect(buckets.length);
  for (const bucket of buckets) {
    await cleanBucket(bucket).catch(skip(`${bucket.name}/`));
    progress?.advance(1);
    await position?.advance({ after: bucket.name }, { signal });
  }
  await position?.clear({ signal });
  if (failure !== undefined) throw failure;
}

async function abortOldUploads(bucket: HubBucket, beforeMs: number): Promise<void> {
  for (const { root: prefix } of repositoryRoots) {
    for await (const upload of uploadsBelow(bucket, prefix)) {
      const isIncoming = /^[^/]+\/[^/]+\/\.hub\/incoming\//.test(upload.key.slice(prefix.length));
      if (isIncoming && upload.startedAtMs < beforeMs) await abortUpload(bucket, upload);
    }
  }
}

async function* placesIn(bucket: HubBucket): AsyncGenerator<RepositoryPlace> {
  for (const { type, isPrivate, root: prefix } of repositoryRoots) {
    for await (const namespace of foldersBelow(bucket, prefix)) {
      if (namespace !== noNamespace && !isRepositoryId(namespace)) continue;
      for await (const name of foldersBelow(bucket, `${prefix}${namespace}/`)) {
        const id = namespace === noNamespace ? name : `${namespace}/${name}`;
        if (isRepositoryId(id)) yield { type, isPrivate, id };
      }
    }
  }
}

async function cleanRepository(
  cleaner: Cleaner & Pick<Dependencies, 'confirmation'> & { readonly surveyed: Set<string> },
  place: RepositoryPlace,
  beforeMs: number,
): Promise<void> {
  await purgeBelow(cleaner.bucket, incomingPrefix(place), ({ modifiedAtMs }) => modifiedAtMs < beforeMs);
  const repository = await cleaner.bucket.readRepository(place);
  if (repository === undefined) return;
  const { unlisted = [], isDeleted, upstream, movedFrom } = repository.document;
  // A namespace that does not fit into the bucket's list would otherwise be surveyed for each of its repositories.
  if (upstream === undefined && !cleaner.surveyed.has(namespaceOf(place))) {
    await rememberNamespace(cleaner.bucket, place);
    cleaner.surveyed.add(namespaceOf(place));
  }
  if (upstream !== undefined) {
    for await (const upload of uploadsBelow(cleaner.bucket, repositoryPrefix(place)))
      if (upload.startedAtMs < beforeMs) await abortUpload(cleaner.bucket, upload);
  }
  if (isDeleted === true && movedFrom !== undefined && Date.parse(movedFrom.since) >= beforeMs) return;
  if (isDeleted !== true && unlisted.length === 0) return;
  // Without the record of its newest version, the document would list a finished commit as unfinished.
  await cleaner.confirmation?.ensure(cleaner.bucket.options);
  if (isDeleted === true) return await finishRemovals(cleaner, place);
  // A commit that is still running sees `isDiscarded`, and fails instead of becoming visible without its files.
  await changeRepository(cleaner, place, ({ document: { unlisted: entries = [] } }) => {
    const isDue = (each: (typeof entries)[number]) => each.isDiscarded !== true && Date.parse(each.since) < beforeMs;
    if (!entries.some(isDue)) return undefined;
    return { unlisted: entries.map((each) => (isDue(each) ? { ...each, isDiscarded: true } : each)) };
  });
  await finishRemovals(cleaner, place);
}
