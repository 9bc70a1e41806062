/** Implements direct-reader.ts for a volume in HDFS. */

import { CopysetError } from '../../../base/errors.ts';
import type { BlockMemory } from '../../../base/memory/block-memory.ts';
import { assertInside, type DirectReader } from '../direct-reader.ts';
import { readHdfsIdentity } from './open-hdfs-volume.ts';
import type { HdfsPlace } from './place.ts';

export function hdfsDirectReader(place: HdfsPlace, memory: BlockMemory | undefined): DirectReader {
  const { client, root } = place;
  return {
    read: async (location, { signal } = {}) => {
      assertInside(`${root}/`, location);
      const { file, range } = location;
      if (range === undefined) throw new CopysetError('request.invalid', `${file}: a block in a pack needs a range`);
      return await client.readBytes(file, range, { signal, memory });
    },
    identify: async (options) => (await readHdfsIdentity(place, options)).volumeId,
    close: () => client.close(),
  };
}
