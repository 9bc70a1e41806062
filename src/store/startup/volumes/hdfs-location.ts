/**
 * Volumes in HDFS. Their URL is described in webhdfs/location.ts. The catalog records the URL, so the URL must not
 * contain secrets.
 */

import { openHdfsLocation, parseHdfsLocation } from '../../../clients/webhdfs/location.ts';
import { engineCopiesOf } from '../../../contracts/storage/volume-location.ts';
import { type HdfsPlace, placeVolume } from '../../volume/hdfs/place.ts';
import type { Located } from './engine-location.ts';

const defaultCapacityBytes = 2 ** 50;

/** Opens a client for the volume at `url`. The caller must close `place.client`. */
export async function openHdfsPlace(url: string): Promise<Located<HdfsPlace>> {
  const location = parseHdfsLocation(url);
  const { path: root, blockBytes, capacityBytes = defaultCapacityBytes } = location;
  const client = await openHdfsLocation(location);
  return { place: placeVolume({ client, root, replication: engineCopiesOf(url), blockBytes }), capacityBytes };
}
