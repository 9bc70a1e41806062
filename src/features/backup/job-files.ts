/**
 * Keeps two stores from changing one repository. They share no catalog, and a repository has no locks, so each job
 * leaves a *job file* in the repository, named `owner/STORE-PLACE-NUMBER-TOKEN`. The *place* is a digest of the URL.
 *
 * 1. The job lists the job files, and stops if one of them is foreign.
 * 2. It takes the next number from its store's catalog, and writes its own file.
 * 3. It lists the files again. Of two stores that begin together, at least one now sees the other and withdraws.
 * 4. It deletes the files of earlier jobs. Its own file stays, also after the job has ended.
 *
 * A file is foreign if it has another store's id, or a number that this catalog has not reached in the file's place.
 * The latter comes from a copy of the store, such as a cloned machine. A store that *adopts* the repository deletes
 * foreign files, too. A job whose file is gone must neither publish nor delete anything.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { CopysetError } from '../../base/errors.ts';
import { sha256 } from '../../base/hash.ts';
import { backupJobsCodec, backupJobsKey, backupJobsKeyOf } from '../../store/catalog/records/backup-run.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { versionsIn } from '../../store/catalog/records/version.ts';
import { asRead, readRecord, transact } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import type { Repository } from './repository.ts';

type Store = { readonly kv: Kv; readonly storeId: string };
export type JobFile = {
  readonly name: string;
  readonly storeId: string;
  readonly place: string;
  readonly number: number;
};

async function listJobFiles({ files }: Repository, options: CallOptions): Promise<JobFile[]> {
  return (await Array.fromAsync(files.list('owner', options))).flatMap(({ name }) => {
    const [, storeId, place = '', number] = /^(\w+)-([0-9a-f]{16})-(\d{1,15})-[0-9a-f]{32}$/.exec(name) ?? [];
    return storeId === undefined ? [] : { name: `owner/${name}`, storeId, place, number: Number(number) };
  });
}

/** Step 1. Resolves with the id of the store that has left a foreign file, which is the own id if it was a copy. */
export async function findOtherStore(repository: Repository, { kv, storeId }: Store, options: CallOptions) {
  for (const file of await listJobFiles(repository, options)) {
    // The count is read after the listing, so that it covers the file of a job that another node has just begun.
    const count = (await readRecord(kv, backupJobsCodec, backupJobsKeyOf(file.place), options))?.record.count ?? 0;
    if (file.storeId !== storeId || file.number > count) return file.storeId;
  }
  return undefined;
}

/** Whether this store has begun the last job, even if that job has failed. */
export async function hasBegunLastJob(repository: Repository, { storeId }: Store, options: CallOptions) {
  const files = await listJobFiles(repository, options);
  return files.length > 0 && files.every((file) => file.storeId === storeId);
}

/** Steps 2 to 4. Resolves with the job's file, or with undefined if the job has withdrawn. */
export async function writeJobFile(
  repository: Repository,
  { kv, storeId }: Store,
  { adopts, ...options }: CallOptions & { readonly adopts: boolean },
): Promise<JobFile | undefined> {
  const { files } = repository;
  const place = placeOf(files.url);
  // A copy of this store must find the new number too high, so an adoption continues after the copy's numbers.
  const adopted = adopts ? await listJobFiles(repository, options) : [];
  const takeNumber = async () => {
    const stored = await readRecord(kv, backupJobsCodec, backupJobsKey, options);
    const count = Math.max(stored?.record.count ?? 0, ...adopted.map(({ number }) => number)) + 1;
    const value = backupJobsCodec.encode({ ...stored?.record, count });
    const put = [backupJobsKey, backupJobsKeyOf(place)].map((key) => ({ key, value }));
    return { commit: { expect: [asRead(backupJobsKey, stored)], put, isEssential: true }, value: count };
  };
  const number = await transact(kv, takeNumber, options);
  const own = { name: `owner/${storeId}-${place}-${number}-${repository.newId()}`, storeId, place, number };
  await repository.usingReserve(() => files.put(own.name, [utf8('\n')], options), options);
  const others = (await listJobFiles(repository, options)).filter(({ name }) => name !== own.name);
  const withdraws = !adopts && others.some((file) => file.storeId !== storeId || file.number >= number);
  for (const { name } of withdraws ? [own] : others) await files.delete(name, options);
  return withdraws ? undefined : own;
}

function placeOf(url: string): string {
  return hex(sha256(utf8(url))).slice(0, 16);
}

/**
 * Rejects with `precondition_failed` if the store finds its job file among its own objects. Unlike a comparison of
 * addresses, that also works behind a proxy, and for a bucket that another site replicates to this one.
 */
export async function requireOutsideStore({ files }: Repository, { kv, storeId }: Store, options: CallOptions) {
  const object = files.objectOf?.(`owner/${storeId}-${placeOf(files.url)}-`);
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

export async function hasJobFile({ files }: Repository, { name }: JobFile, options: CallOptions) {
  return (await files.get(name, undefined, options)) !== undefined;
}
