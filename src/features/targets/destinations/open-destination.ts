/** Selects the driver for the directory or URL of a target. */

import type { Semaphore } from '../../../base/async/semaphore.ts';
import type { TargetRecord } from '../../../store/catalog/records/attachment.ts';
import type { TargetDependencies } from '../dependencies.ts';
import type { Destination } from '../destination.ts';
import { FileDestination } from './file-destination.ts';
import { openHdfsFiles } from './hdfs-files.ts';
import { openLocalFiles } from './local-files.ts';
import { locate, refuseOwnLocation } from './location.ts';
import { openS3Destination } from './s3-destination.ts';

export type DestinationOptions = {
  readonly signal: AbortSignal;
  /**
   * Limits the calls of a local file system. It must outlive the destination, because such a call cannot be cancelled.
   */
  readonly systemCalls: Semaphore;
};

/** Reads the credentials, but sends no request. Volumes can be added later, so they are checked every time. */
export async function openDestination(
  deps: TargetDependencies,
  target: TargetRecord,
  options: DestinationOptions,
): Promise<Destination> {
  const location = locate(target.url);
  refuseOwnLocation(location, deps.ownLocations());
  const { kind, names } = location;
  if (kind === 's3') return await openS3Destination(deps, target, { names, signal: options.signal });
  const root = `/${names.join('/')}`;
  const files =
    kind === 'hdfs'
      ? await openHdfsFiles(target.url, root, options.signal)
      : openLocalFiles(root, { ...options, clock: deps.clock });
  return new FileDestination(files, target, deps.random);
}
