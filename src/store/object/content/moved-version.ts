/** A version gets other blocks when it is moved, and a long download can outlast the old ones. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { haveSameBlocks, type VersionRecord, versionCodec } from '../../catalog/records/version.ts';
import { readRecord } from '../../catalog/stored.ts';
import type { ObjectContext } from '../context.ts';

type Download = CallOptions & { readonly record: VersionRecord; readonly recordKey: Uint8Array | undefined };

/** Resolves with the version's new record if the download can go on with its blocks after this error. */
export async function findMovedVersion(
  { kv }: ObjectContext,
  { record: old, recordKey, signal }: Download,
  error: unknown,
): Promise<VersionRecord | undefined> {
  if (recordKey === undefined || !isCopysetError(error, 'block.unavailable')) return undefined;
  const now = (await readRecord(kv, versionCodec, recordKey, { signal }))?.record;
  return now?.etag !== old.etag || now.modifiedAtMs !== old.modifiedAtMs || haveSameBlocks(now, old) ? undefined : now;
}
