/**
 * A repository is marked by the empty document `repository/ID`, whose header has the format level and the id of the
 * key. The catalog remembers the id, so a disk that is not mounted cannot pass for an empty repository. The id is in
 * the name, because two stores that begin together would overwrite a file with a fixed name. They now leave two, and
 * each finds its own.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { versionsIn } from '../../store/catalog/records/version.ts';
import { readRecord } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { idOfDocument } from './repository/documents.ts';
import { anotherKey, type Repository } from './repository.ts';

/** Rejects with `access.denied` if the repository has another key. The name of a damaged file still says enough. */
export async function hasId(repository: Repository, id: string, options: CallOptions): Promise<boolean> {
  const { isMissing, isForeign } = await repository.documents.read(`repository/${id}`, options);
  if (isForeign) throw anotherKey(repository);
  return !isMissing;
}

/** Rejects with `precondition_failed` if the files are not those of this repository, and as `hasId` does. */
export async function requireRepository(repository: Repository, id: string, options: CallOptions): Promise<void> {
  if (!(await hasId(repository, id, options))) throw notThere(repository);
}

/** Works like `requireRepository` for one that has no id yet, and in which the store has made a backup. */
export async function requireSnapshots(repository: Repository, options: CallOptions): Promise<void> {
  if ((await repository.documents.list('snapshots', options)).size === 0) throw notThere(repository);
}

function notThere({ files }: Repository): CopysetError {
  const problem = `${files.url} does not have the repository to which this store has made its backups`;
  return new CopysetError('precondition_failed', problem, {
    details: {
      hint:
        'check that its disk is mounted and that all nodes see the same files, and run `copyset backup create`; ' +
        'to give the earlier backups up and go on with what is there, run `copyset backup create --new-repository`',
      commands: ['copyset backup create', 'copyset backup create --new-repository'],
    },
  });
}

/** Resolves with the id of the repository, and gives it one if it has none. Rejects as `hasId` does. */
export async function findOrBeginRepository(repository: Repository, options: CallOptions): Promise<string> {
  const { documents } = repository;
  for (const name of (await documents.list('repository', options)).keys())
    if (await hasId(repository, idOfDocument(name), options)) return idOfDocument(name);
  // If only the mark is lost, the snapshots show whether the key is the right one.
  await repository.snapshots(options);
  const id = repository.newId();
  await documents.write(`repository/${id}`, emptyBytes, options);
  return id;
}

/**
 * Rejects with `precondition_failed` if the store finds the repository's mark among its own objects. Unlike a
 * comparison of addresses, that also works behind a proxy, and for a bucket that another site replicates to this one.
 */
export async function requireOutsideStore({ files }: Repository, id: string, kv: Kv, options: CallOptions) {
  const object = files.objectOf?.(`repository/${id}.`);
  if (object === undefined) return;
  const bucket = await readRecord(kv, bucketCodec, bucketKey(object.bucket), options);
  if (bucket === undefined) return;
  const { entries } = await kv.range({ ...versionsIn(bucket.record.id, object.key), limit: 1 }, options);
  if (entries.length === 0) return;
  const problem = `${files.url} is in bucket ${object.bucket} of this store, so each backup would contain all others`;
  throw new CopysetError('precondition_failed', problem, {
    details: { hint: 'choose a backup-url outside this store and its replicated buckets' },
  });
}
