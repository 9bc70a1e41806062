/** Selects the driver for the URL of a repository. */
import { resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { openOsDisk } from '../../../store/disk/os/os-disk.ts';
import type { RepositoryFiles } from '../repository-files.ts';
import { directoryFiles } from './directory.ts';
import { openHdfsFiles } from './hdfs.ts';
import { openS3Files } from './s3.ts';

/**
 * Opens a path, or a URL of the same form as a volume's in S3 or HDFS. The call changes nothing in the repository, and
 * does not check that it can be reached. The repository's `url` leaves out the options for access, so it cannot be
 * opened again.
 */
export async function openRepositoryFiles(url: string): Promise<RepositoryFiles> {
  if (!/^[a-z][a-z0-9+]*:\/\//.test(url)) return directoryFiles(openOsDisk(resolve(url)));
  if (url.startsWith('s3://')) return { ...(await openS3Files(url)), fullUrl: url };
  if (url.startsWith('hdfs://')) return { ...(await openHdfsFiles(url)), fullUrl: url };
  throw new CopysetError('request.invalid', 'A backup repository is a directory, or a URL with s3:// or hdfs://');
}
