/** Implements direct-reader.ts for a volume at an S3 endpoint. */
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import { assertInside, type DirectReader } from '../direct-reader.ts';
import { defaultLimits, readS3Identity } from './open-s3-volume.ts';
import type { VolumePlace } from './place.ts';

export function s3DirectReader(place: VolumePlace, memory: BlockMemory | undefined): DirectReader {
  const { client, bucket, prefix } = place;
  return {
    read: async (location, { signal } = {}) => {
      assertInside(prefix, location);
      const { file: key, range } = location;
      const maxBytes = defaultLimits.maxStoredBytes;
      return await client.getBytes({ bucket, key }, { signal, memory, maxBytes, ...(range && { range }) });
    },
    identify: async (options) => (await readS3Identity(place, options)).volumeId,
    close: () => client.close(),
  };
}
