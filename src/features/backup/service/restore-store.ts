/**
 * Turns an empty store into a copy of the one that a snapshot was taken of. Objects alone are not enough for that:
 * policies name the account, and clients have access keys. Each step can be repeated, so a second call resumes.
 *
 * 1. All fencing tokens are raised. One commit then records that the restore has begun, and takes over the account id.
 * 2. The caller restores buckets and objects.
 * 3. The access keys return, so clients cannot use the store before their objects are back. The root key follows.
 * 4. The restore is marked as finished.
 *
 * The store keeps its own id, volumes and data key, and is in no group. So it cannot act in the name of the original.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { SecretBox } from '../../../store/access/credentials.ts';
import { acceptRootSecret, readDataKey } from '../../../store/access/data-key.ts';
import { accessKeyCodec, isRefused, listAccessKeys } from '../../../store/catalog/access-keys.ts';
import { raiseTokens } from '../../../store/catalog/app-locks.ts';
import { listBuckets, withoutPlaceholders } from '../../../store/catalog/buckets.ts';
import { groupKey } from '../../../store/catalog/records/group.ts';
import { accountIdOfStore, readStore, storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';
import { absent, readRecord, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Kv } from '../../../store/kv/kv.ts';
import { readRecords } from '../records.ts';
import type { Repository } from '../repository.ts';
import { type Snapshot, shortId } from '../snapshot.ts';
import type { BackupJob } from './backup-job.ts';
import type { BackupDependencies } from './dependencies.ts';
import { type StoreRestore, storeRestoreCodec, storeRestoreKey } from './run-records.ts';

type Source = { readonly repository: Repository; readonly snapshot: Snapshot };

export async function readUnfinishedRestore(kv: Kv, options: CallOptions): Promise<StoreRestore | undefined> {
  const restore = (await readRecord(kv, storeRestoreCodec, storeRestoreKey, options))?.record;
  return restore?.isFinished === true ? undefined : restore;
}

/** Whether the store has access keys, or other buckets than placeholders. */
export async function hasData(kv: Kv, options: CallOptions): Promise<boolean> {
  const buckets = await withoutPlaceholders(kv, await listBuckets(kv, options), options);
  return buckets.length + (await listAccessKeys(kv, options)).length > 0;
}

/** Rejects with `precondition_failed` if this store should not become a copy of the snapshot. */
export async function checkDestination(
  { context: { kv }, storeId }: BackupDependencies,
  snapshot: Snapshot,
  options: CallOptions,
): Promise<void> {
  const refuse = (problem: string, advice: string) => new CopysetError('precondition_failed', `${problem}. ${advice}`);
  const elsewhere = 'Restore into a new --dir, or name one bucket: `copyset backup restore URL s3://BUCKET --into NEW`';
  if (storeId === snapshot.storeId) throw refuse('This is the store that the backup was taken of', elsewhere);
  if ((await kv.get(groupKey, options)) !== undefined) throw refuse('This store is in a group of sites', elsewhere);
  if (snapshot.scope !== 'store')
    throw refuse('This is a copy of a catalog, without data', 'Use `copyset catalog restore` for it');
  const begun = await readUnfinishedRestore(kv, options);
  if (begun?.snapshot === snapshot.id || !(await hasData(kv, options))) return;
  if (begun === undefined) throw refuse('This store has buckets or access keys', elsewhere);
  const id = shortId(begun.snapshot);
  throw refuse(`This store has a part of snapshot ${id}`, `Continue with --at ${id}, or restore into a new --dir`);
}

/** Step 1. */
export async function beginRestore(deps: BackupDependencies, source: Source, options: CallOptions): Promise<void> {
  const { kv } = deps.context;
  const { repository, snapshot } = source;
  await raiseTokens(kv, { jump: 'backup', wallMs: deps.clock.wallMs(), saved: snapshot.account?.tokenBase }, options);
  const attempt = async () => {
    const store = await readStore(kv, options);
    const accountId = snapshot.account?.accountId ?? store.record.accountId;
    const put = [
      { key: storeKey, value: storeCodec.encode({ ...store.record, accountId }) },
      { key: storeRestoreKey, value: storeRestoreCodec.encode({ url: repository.files.url, snapshot: snapshot.id }) },
    ];
    return { commit: { expect: [unchanged(store)], put }, value: undefined };
  };
  await transact(kv, attempt, options);
  await followAccountId(deps, options);
}

/**
 * Makes this process use the account id in the catalog. Other nodes call this when they learn of a new bucket or key.
 */
export async function followAccountId({ context, account }: BackupDependencies, options: CallOptions): Promise<void> {
  const accountId = accountIdOfStore((await readStore(context.kv, options)).record);
  if (accountId !== account.current.accountId) account.switchTo({ ...account.current, accountId });
}

/** Steps 3 and 4. Resolves with the number of access keys whose secrets the backup cannot decrypt. */
export async function finishRestore(deps: BackupDependencies, source: Source, job: BackupJob): Promise<number> {
  const lostKeys = await restoreAccessKeys(deps, source, job);
  await restoreRootKey(deps, source.snapshot, job);
  const finished = { url: source.repository.files.url, snapshot: source.snapshot.id, isFinished: true };
  await deps.context.kv.commit({ put: [{ key: storeRestoreKey, value: storeRestoreCodec.encode(finished) }] }, job);
  return lostKeys;
}

/** A key that the store has already is left as it is. */
async function restoreAccessKeys(deps: BackupDependencies, { repository, snapshot }: Source, job: BackupJob) {
  const { kv, random } = deps.context;
  const { dataKey, rootSecret = '' } = snapshot.account ?? {};
  const theirs = new SecretBox({ dataKey: dataKey?.byteLength ? dataKey : undefined, rootSecret });
  const ours = new SecretBox({ dataKey: deps.dataKey, rootSecret: deps.account.current.key.secretAccessKey });
  const commits = [];
  let lostKeys = 0;
  for await (const { key, value } of readRecords(repository, snapshot, ['accessKey'], job)) {
    const record = accessKeyCodec.decode(value);
    const { accessKeyId, name, createdAtMs, policy, parent, trust, limits, enabledAtMs, wasNeverEnabled } = record;
    if (!theirs.canDecrypt(accessKeyId, record.encryptedSecret)) {
      job.find({
        where: `access key ${accessKeyId} (${name})`,
        problem: 'its secret was encrypted with another root key',
      });
      lostKeys += 1;
      continue;
    }
    const encryptedSecret = ours.encrypt(accessKeyId, theirs.decrypt(accessKeyId, record.encryptedSecret), random);
    const isDisabled = isRefused(record) || undefined;
    const restored = { accessKeyId, name, createdAtMs, policy, parent, trust, limits, encryptedSecret, isDisabled };
    const put = [{ key, value: accessKeyCodec.encode({ ...restored, enabledAtMs, wasNeverEnabled }) }];
    commits.push({ expect: [absent(key)], put });
  }
  // Policies can be large, so several keys might not fit into one commit.
  for (const commit of commits) await kv.commit(commit, job);
  return lostKeys;
}

/** The data key is first encrypted with both root keys, so that a start with either one works after a crash. */
async function restoreRootKey(deps: BackupDependencies, { account: original }: Snapshot, options: CallOptions) {
  const { context, account, dataKey, saveRootKey } = deps;
  if (original === undefined || saveRootKey === undefined) return;
  const { rootKeyId: accessKeyId, rootSecret } = original;
  const runningSecret = account.current.key.secretAccessKey;
  if ((await readDataKey(context.kv, rootSecret, options)) === undefined)
    await acceptRootSecret(context, { dataKey, rootSecret, runningSecret }, options);
  const key = { accessKeyId, secretAccessKey: rootSecret };
  await saveRootKey(key);
  account.switchTo({ ...account.current, key });
}
