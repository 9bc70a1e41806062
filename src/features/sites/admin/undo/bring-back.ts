/**
 * Creates a deleted bucket again, with its settings and its roles. It gets a new id, because logs, tombstones and
 * uploads of the old one may be left. The settings are part of the commit that creates it, so no object is ever in it
 * without its policy.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { checkBucketName, refuseReservedName } from '../../../../contracts/s3/names.ts';
import { type BucketId, newId } from '../../../../contracts/storage/ids.ts';
import { type BucketRecord, lastingIdOf, settingsUnder, storedAs } from '../../../../store/catalog/records/bucket.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';
import { createBucket } from '../../roles/names/create-bucket.ts';
import type { NameDependencies } from '../../roles/names/partner.ts';
import { readName } from '../../roles/names/read-names.ts';

type Request = {
  /** This site's record of the deleted bucket. */
  readonly deleted: BucketRecord;
  readonly name: string;
  readonly onlyChecks: boolean;
};

/**
 * Creates the bucket like any other, and resolves with notes for the operator. It can be repeated. Rejects with
 * `already_exists` if another bucket has the name.
 */
export async function bringBack(deps: NameDependencies, request: Request, options: CallOptions): Promise<string[]> {
  const { deleted, name, onlyChecks } = request;
  checkBucketName(name);
  if (name !== deleted.name) refuseReservedName(name);
  if (onlyChecks) return [];
  const { readsLatest, keepsLostStandby } = deleted.sites ?? {};
  const creation = { bucket: newRecord(deps, deleted, name), readsLatest, keepsLostStandby };
  const { sites } = await createBucket(deps, creation, options).catch(async (error: unknown) => {
    if (!isCopysetError(error, 'already_exists')) throw error;
    const found = await readName(deps, name, options);
    if (found === undefined || !isReturnOf(found, { name: deleted.name, lastingId: lastingIdOf(deleted) }))
      throw nameInUse(name);
    return found;
  });
  if (sites?.standby === undefined) return ['The bucket is only in this site, and has no standby.'];
  const { site, state } = sites.standby;
  return state === 'behind' ? [`The bucket is unprotected until site ${site} has caught up.`] : [];
}

function newRecord({ context }: SiteDependencies, deleted: BucketRecord, name: string) {
  return {
    ...settingsUnder(name, deleted),
    ...storedAs(deleted),
    id: newId<BucketId>(context.random),
    name,
    undoOf: name === deleted.name ? undefined : lastingIdOf(deleted),
  } satisfies BucketRecord;
}

/** Whether `bucket` is the deleted one, brought back under its own name or under another. */
export function isReturnOf(bucket: BucketRecord, deleted: { readonly name: string; readonly lastingId: BucketId }) {
  return deleted.lastingId === (bucket.name === deleted.name ? lastingIdOf(bucket) : bucket.undoOf);
}

export function nameInUse(name: string): CopysetError {
  return new CopysetError(
    'already_exists',
    `Another bucket is named ${name}. Choose a free name (on the command line, with --into)`,
  );
}
