/** The mark files of an S3 volume. Implements mark-file.ts. */
import type { MarkFile } from '../mark-file.ts';
import { pathIn, readSmall, type VolumePlace } from './place.ts';

export function s3Mark(place: VolumePlace, name: string): MarkFile {
  const path = pathIn(place, name);
  return {
    read: async (options) => (await readSmall(place.client, path, options))?.bytes,
    write: async (bytes, options) => void (await place.client.put(path, bytes, options)),
  };
}
