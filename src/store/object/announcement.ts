/** Tells the caller of a write, before the commit, what the headers of its response will say. */

import { keepsVersions } from '../catalog/find-version.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import type { VersionRecord } from '../catalog/records/version.ts';
import type { ReservedId } from '../catalog/reserved-id.ts';
import { realIdOf } from '../catalog/stamps.ts';
import type { PutVersion } from '../catalog/versions.ts';
import { encryptionInfo } from './encryption/encryption.ts';
import { withExpiration } from './lifecycle-info.ts';
import type { Announced, Announcement } from './store.ts';

type Draft = Pick<VersionRecord, 'key' | 'bytes' | 'tags' | 'modifiedAtMs'> & Pick<Announcement, 'encryption'>;
type Write = { readonly bucket: BucketRecord; readonly draft: Draft; readonly reservedId: ReservedId | undefined };

/** Makes the first announcement. Resolves with the fields that the commit needs to make the second. */
export async function announceWrite(
  write: Write,
  { announce }: Announced,
): Promise<Pick<PutVersion, 'reservedId' | 'approve'>> {
  if (announce === undefined) return {};
  await announce(announcementOf(write));
  const approve = async (bucket: BucketRecord, version: VersionRecord) =>
    announce(announcementOf({ bucket, draft: version, reservedId: version.isNull ? undefined : version }));
  return { reservedId: write.reservedId, approve };
}

function announcementOf({ bucket, draft, reservedId }: Write): Announcement {
  const nullId = keepsVersions(bucket) ? 'null' : undefined;
  const versionId = reservedId === undefined ? nullId : realIdOf(reservedId);
  return withExpiration({ versionId, encryption: encryptionInfo(draft.encryption) }, bucket, draft);
}
