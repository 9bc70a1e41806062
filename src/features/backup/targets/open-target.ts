/** Selects the driver for the URL of a repository. */
import { resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { openOsDisk } from '../../../store/disk/os/os-disk.ts';
import type { Target } from '../target.ts';
import { directoryTarget } from './directory.ts';
import { openHdfsTarget } from './hdfs.ts';
import { openS3Target } from './s3.ts';

/**
 * Opens a path, or a URL of the same form as a volume's in S3 or HDFS. The call changes nothing in the target, and does
 * not check that it can be reached. The target's `url` leaves out the options for access, so it cannot be opened again.
 */
export async function openTarget(url: string): Promise<Target> {
  if (!/^[a-z][a-z0-9+]*:\/\//.test(url)) return directoryTarget(openOsDisk(resolve(url)));
  if (url.startsWith('s3://')) return await openS3Target(url);
  if (url.startsWith('hdfs://')) return await openHdfsTarget(url);
  throw new CopysetError('request.invalid', 'A backup target is a directory, or a URL with s3:// or hdfs://');
}
