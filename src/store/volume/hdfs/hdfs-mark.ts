/** The mark files of an HDFS volume. Implements mark-file.ts. */
import { concatBytes } from '../../../base/bytes.ts';
import { isCopysetError } from '../../../base/errors.ts';
import type { MarkFile } from '../mark-file.ts';
import { type HdfsPlace, uploadsPath } from './place.ts';

const maxBytes = 4096;
/** A quota must have space for a whole HDFS block, even if the file is small. */
const blockBytes = 2 ** 20;

export function hdfsMark(place: HdfsPlace, name: string): MarkFile {
  const { client, root, replication } = place;
  const path = `${root}/${name}`;
  const settings = { replication, blockBytes, replace: true, temporaryDirectory: uploadsPath(place) };
  return {
    read: async (options) => {
      try {
        return concatBytes(...(await Array.fromAsync(client.read(path, { from: 0, to: maxBytes }, options))));
      } catch (error) {
        if (isCopysetError(error, 'not_found')) return undefined;
        throw error;
      }
    },
    write: (bytes, options) => client.write(path, bytes, { ...options, ...settings }),
  };
}
