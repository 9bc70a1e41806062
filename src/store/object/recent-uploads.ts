/**
 * Remembers the uploads that this process has just seen open, so that a part need not read the record of its upload.
 * Such a record may be outdated, because another node can change or end the upload. That is safe, because the commit
 * of a part expects the record, and reads it again if it differs.
 */

import type { Clock } from '../../base/clock.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { UploadId } from '../../contracts/storage/ids.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import type { Stored } from '../catalog/stored.ts';
import type { UploadRecord } from '../catalog/uploads.ts';
import type { UploadPath } from './store.ts';

const maxUploads = 1_000;
/** For so long after an upload has ended elsewhere, a part may be refused only when its body has been received. */
export const recentUploadMs = 10_000;

type Sighting = { readonly upload: Stored<UploadRecord>; readonly atMs: number };

export class RecentUploads {
  readonly #clock: Clock;
  readonly #sightings = new BoundedMap<UploadId, Sighting>(maxUploads);

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  find(bucket: BucketRecord, { id, key }: UploadPath): Stored<UploadRecord> | undefined {
    const sighting = this.#sightings.get(id);
    if (sighting === undefined || this.#clock.monotonicMs() - sighting.atMs > recentUploadMs) return undefined;
    const { record } = sighting.upload;
    return record.bucketId === bucket.id && record.key === key ? sighting.upload : undefined;
  }

  /** Call this when a commit has just written or expected the record. */
  remember(upload: Stored<UploadRecord>): void {
    this.#sightings.set(upload.record.id, { upload, atMs: this.#clock.monotonicMs() });
  }

  forget(id: UploadId): void {
    this.#sightings.delete(id);
  }
}
