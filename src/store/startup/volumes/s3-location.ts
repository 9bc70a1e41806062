/**
 * Volumes at an S3 endpoint. Their URL is described in clients/s3/location.ts; contracts/storage/volume-location.ts
 * reads `capacity` and `copies`. The catalog records the URL, so the files that it names must exist on every
 * server of the store.
 */

import { CopysetError } from '../../../base/errors.ts';
import { GiB } from '../../../base/units.ts';
import { checkS3Url, openS3Url, parseS3Url } from '../../../clients/s3/location.ts';
import { configuredCapacityOf } from '../../../contracts/storage/volume-location.ts';
import { ownerName, placeVolume, type VolumePlace } from '../../volume/s3/place.ts';
import type { Located } from './engine-location.ts';

const defaultCapacityGiB = 2 ** 20;

/** Rejects mistakes in the URL of a new volume. Existing volumes must still open, so they are not checked. */
export function checkS3Location(path: string): void {
  checkS3Url(path);
  if (!parseS3Url(path).searchParams.has('capacity') || configuredCapacityOf(path) !== undefined) return;
  throw new CopysetError('request.invalid', `${path}: capacity must be a number of GiB, such as capacity=500`);
}

/** Opens a client for the volume at `path`. The caller must close `place.client`. */
export async function openS3Location(path: string): Promise<Located<VolumePlace>> {
  const { client, bucket, folder } = await openS3Url(path);
  return {
    place: placeVolume(client, bucket, folder),
    capacityBytes: configuredCapacityOf(path) ?? defaultCapacityGiB * GiB,
  };
}

/** Returns the bucket and the key of the file that names the volume's owner, without sending a request. */
export async function ownerObjectOf(path: string): Promise<{ readonly bucket: string; readonly key: string }> {
  const { place } = await openS3Location(path);
  place.client.close();
  return { bucket: place.bucket, key: place.prefix + ownerName };
}
