/**
 * The benchmark may run in a production bucket, so it must know beforehand that its objects do no harm and can be
 * deleted again.
 *
 * 1. `inspect` reads the bucket's settings, and tries the permissions on names that do not exist. It stores nothing.
 * 2. `rehearse` writes one empty object and deletes it. That reveals what a narrow key could not read in the settings.
 *
 * `--force` overrides side effects and unreadable settings. It never overrides object lock.
 */

import { emptyBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3BucketSetting } from '../../../clients/s3/client.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { RunFolder } from './run-folder.ts';

const replicated = 'the bucket is replicated, so the data would cross the links and stay in the replicas for a while';

export async function inspect(folder: RunFolder, status: StoreStatus | undefined, isForced: boolean): Promise<void> {
  const hasVersions = await readHasVersions(folder);
  folder.hasVersions = hasVersions === true;
  // Object lock needs versioning.
  const lock = hasVersions === false ? '' : await readSetting(folder, 'object-lock');
  if (lock?.includes('<ObjectLockEnabled>Enabled'))
    refuse('the bucket has object lock, which could keep the objects from being deleted; use another bucket');
  const doubts = await sideEffects(folder, status);
  if (hasVersions === undefined || lock === undefined) {
    const missing = hasVersions === undefined ? 's3:GetBucketVersioning' : 's3:GetBucketObjectLockConfiguration';
    doubts.push(`the key lacks ${missing}, so an empty test object could stay for good`);
  }
  if (doubts.length > 0 && !isForced) refuseUnlessForced(doubts);
  await tryPermissions(folder);
}

/** Returns what the empty object has shown about the bucket. */
export async function rehearse(folder: RunFolder, isForced: boolean) {
  const path = folder.path('probe');
  await folder.client.put(path, emptyBytes);
  const { hasVersionId = false, siteCount = 1, encryption } = await folder.client.head(path);
  folder.hasVersions ||= hasVersionId;
  await folder.empty();
  if (siteCount > 1 && !isForced) refuseUnlessForced([replicated]);
  return { hasVersions: folder.hasVersions, isEncrypted: encryption !== undefined, sites: siteCount };
}

/** Returns undefined if the key may not read the setting. */
export async function readHasVersions(folder: RunFolder): Promise<boolean | undefined> {
  return (await readSetting(folder, 'versioning'))?.includes('<Status>');
}

/** Returns an empty text if the bucket has no such setting, and undefined if the key may not read it. */
async function readSetting({ client, bucket }: RunFolder, name: S3BucketSetting): Promise<string | undefined> {
  try {
    return (await client.getBucketSetting(bucket, name)) ?? '';
  } catch (error) {
    return isUnknownRequest(error) ? '' : unlessDenied(error);
  }
}

/** Other S3 services answer in one of these ways to a request that they do not implement. */
function isUnknownRequest(error: unknown): boolean {
  return (
    isCopysetError(error, 'unsupported') || (isCopysetError(error) && [400, 405].includes(Number(error.details.status)))
  );
}

/** Lists who else would receive the objects, as far as the key can tell. */
async function sideEffects(folder: RunFolder, status: StoreStatus | undefined): Promise<string[]> {
  const { client, bucket, prefix } = folder;
  const sites = (await client.countSites(bucket).catch(unlessDenied)) ?? 1;
  const isReplicated = sites > 1 || (await readSetting(folder, 'replication'))?.includes('<Rule>');
  const hasEvents = (await readSetting(folder, 'notification'))?.includes('<Event>');
  const hasTarget = status?.targets?.some((target) => target.bucket === bucket && prefix.startsWith(target.prefix));
  return [
    ...(isReplicated ? [replicated] : []),
    ...(hasEvents ? ['the bucket has event notifications, which would announce the objects'] : []),
    ...(hasTarget ? ['a target would copy the objects, and may keep them'] : []),
  ];
}

/** If the versioning is unknown, a delete could leave a delete marker, but `--force` has accepted that much. */
async function tryPermissions(folder: RunFolder): Promise<void> {
  const { client, hasVersions } = folder;
  const path = folder.path('probe');
  const [list, remove] = hasVersions ? ['ListBucketVersions', 'DeleteObjectVersion'] : ['ListBucket', 'DeleteObject'];
  const attempts: Record<string, () => Promise<unknown>> = {
    [list]: () => folder.listObjects(),
    AbortMultipartUpload: () => client.abortUpload({ ...path, uploadId: 'none' }),
    [remove]: () => client.delete(path, hasVersions ? { versionId: 'null' } : {}),
  };
  for (const [action, attempt] of Object.entries(attempts)) {
    await attempt().catch((error: unknown) => {
      if (isDenied(error)) refuse(`the key lacks s3:${action} for this folder, and needs it to clean up`);
      if (!isCopysetError(error, 'not_found', 'request.invalid')) throw error;
    });
  }
}

function refuseUnlessForced(doubts: readonly string[]): never {
  refuse(`${doubts.join('; ')}. Use another bucket or key, or accept that with --force`);
}

function refuse(reason: string): never {
  throw new CopysetError('request.invalid', `nothing was measured: ${reason}`);
}
