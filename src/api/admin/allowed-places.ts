/**
 * Decides which directories and files of a node a call with an access key may name. Calls on the socket are not
 * checked, because their caller has the files of the server's user anyway. See docs/design/access.md.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { isUrl } from '../../base/config/volume-location.ts';
import { CopysetError } from '../../base/errors.ts';
import { isInside, withoutLinks } from '../../base/real-path.ts';
import type { AdminCall } from '../../clients/admin/caller.ts';
import type { OperationName } from '../../clients/admin/operations.ts';
import { parseS3Url } from '../../clients/s3/location.ts';
import { isHdfsLocation, parseHdfsLocation } from '../../clients/webhdfs/location.ts';

export type AllowedPlaces = {
  readonly directories: readonly string[];
  /** The directories and URLs that the store has for this purpose already. They may be named exactly as they are. */
  readonly inUse: (name: OperationName, options: CallOptions) => Promise<readonly string[]>;
};

/** Returns the paths on this machine that a directory or URL makes the server open. */
export function localPathsOf(location: string): string[] {
  if (!isUrl(location)) return [location];
  if (isHdfsLocation(location)) {
    const { tokenFile, authoritiesFile } = parseHdfsLocation(location);
    return [tokenFile, authoritiesFile].filter((path) => path !== undefined);
  }
  if (!location.startsWith('s3://'))
    throw new CopysetError('request.invalid', 'Name a directory, or a URL with s3:// or hdfs://');
  const { searchParams } = parseS3Url(location);
  return [...searchParams.getAll('credentials'), ...searchParams.getAll('ca')];
}

/** Rejects with `access.denied`, in the same words whether or not the path exists. */
export async function requireAllowedPlaces(
  { directories, inUse }: AllowedPlaces,
  { name, input }: Pick<AdminCall, 'name' | 'input'>,
  options: CallOptions,
): Promise<void> {
  for (const location of [input.path, input.url].filter((value) => typeof value === 'string')) {
    if ((await inUse(name, options)).includes(location)) continue;
    for (const path of localPathsOf(location)) {
      if (await raceAbort(isAllowed(path, directories), options.signal)) continue;
      const hint = 'add its directory to that option, or run the command on the node without --admin-url';
      const problem = `Access denied: ${path} is not in the allowed-directories of this node`;
      throw new CopysetError('access.denied', problem, { details: { action: `admin:${name}`, hint } });
    }
  }
}

async function isAllowed(path: string, directories: readonly string[]): Promise<boolean> {
  // After a link, the system and the drivers would not agree on what `..` means.
  if (directories.length === 0 || !path.startsWith('/') || path.split('/').includes('..')) return false;
  const real = await withoutLinks(path);
  return (await Promise.all(directories.map(withoutLinks))).some((directory) => isInside(real, directory));
}
