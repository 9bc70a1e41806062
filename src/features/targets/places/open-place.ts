/** Selects the driver for the directory or URL of a target. */
import type { Semaphore } from '../../../base/async/semaphore.ts';
import type { TargetRecord } from '../../../store/catalog/records/target.ts';
import type { TargetParts } from '../parts.ts';
import type { Place } from '../place.ts';
import { FilePlace } from './file-place.ts';
import { openHdfsFiles } from './hdfs-files.ts';
import { openLocalFiles } from './local-files.ts';
import { locate, refuseOwnPlace } from './location.ts';
import { openS3Place } from './s3-place.ts';

export type PlaceOptions = {
  readonly signal: AbortSignal;
  /** Limits the calls of a local file system. It must outlive the place, because such a call cannot be cancelled. */
  readonly systemCalls: Semaphore;
};

/** Reads the credentials, but sends no request. Volumes can be added later, so they are checked every time. */
export async function openPlace(parts: TargetParts, target: TargetRecord, options: PlaceOptions): Promise<Place> {
  const location = locate(target.url);
  refuseOwnPlace(location, parts.ownPlaces());
  const { kind, names } = location;
  if (kind === 's3') return await openS3Place(parts, target, { names, signal: options.signal });
  const root = `/${names.join('/')}`;
  const files =
    kind === 'hdfs'
      ? await openHdfsFiles(target.url, root, options.signal)
      : openLocalFiles(root, { ...options, clock: parts.clock });
  return new FilePlace(files, target, parts.random);
}
