/**
 * Decides which directories and files of a node a call with an access key may name. Calls on the socket are not
 * checked, because their caller has the files of the server's user anyway. See docs/design/access.md.
 */

import type { RequireAllowedPaths } from '../api/admin/authorize.ts';
import { type CallOptions, raceAbort } from '../base/async/abort.ts';
import { keyOf } from '../base/config/option.ts';
import { path as pathValue } from '../base/config/value.ts';
import { CopysetError } from '../base/errors.ts';
import type { OperationName } from '../contracts/admin/operations.ts';
import { pathsOf } from '../contracts/options/initial-volumes.ts';
import { isInside, withoutLinks } from '../contracts/options/real-path.ts';
import { isUrl } from '../contracts/storage/volume-location.ts';
import { allTargets, targetCodec } from '../store/catalog/records/attachment.ts';
import { collectRecords } from '../store/catalog/stored.ts';
import type { Storage } from '../store/startup/storage.ts';
import { localPathsOf } from './local-paths.ts';
import { type ServerValues, serverOptionNames, serverTable } from './options/table.ts';
import type { ServerOptions } from './running-server.ts';

export type PlaceSettings = Pick<ServerOptions, 'allowedDirectories' | 'volumes' | 'backupUrl'>;

/** The guard rejects with `access.denied`, in the same words whether or not the path exists. */
export function guardPaths(
  { registry, context }: Pick<Storage, 'registry' | 'context'>,
  options: PlaceSettings,
): RequireAllowedPaths {
  /** The directories and URLs that the store has for this purpose already. They may be named exactly as they are. */
  const inUse = async (name: OperationName, call: CallOptions): Promise<readonly string[]> => {
    if (name === 'addTarget')
      return (await collectRecords(context.kv, targetCodec, allTargets, call)).map(({ url }) => url);
    if (name !== 'addVolume' && name !== 'replaceVolume') return options.backupUrl ? [options.backupUrl] : [];
    const own = registry.all().filter(({ entry, isOnOtherNode }) => !isOnOtherNode || isUrl(entry.path));
    return [...pathsOf(options.volumes), ...own.map(({ entry }) => entry.path)];
  };
  return async ({ name, input }, call) => {
    for (const location of [input.path, input.url].filter((value) => typeof value === 'string')) {
      if ((await inUse(name, call)).includes(location)) continue;
      for (const path of localPathsOf(location)) {
        if (await raceAbort(isAllowed(path, options.allowedDirectories ?? []), call.signal)) continue;
        const hint = 'add its directory to that option, or run the command on the node without --admin-url';
        const problem = `Access denied: ${path} is not in the allowed-directories of this node`;
        throw new CopysetError('access.denied', problem, { details: { action: `admin:${name}`, hint } });
      }
    }
  };
}

async function isAllowed(path: string, directories: readonly string[]): Promise<boolean> {
  // After a link, the system and the drivers would not agree on what `..` means.
  if (directories.length === 0 || !path.startsWith('/') || path.split('/').includes('..')) return false;
  const real = await withoutLinks(path);
  return (await Promise.all(directories.map(withoutLinks))).some((directory) => isInside(real, directory));
}

/** Rejects if a directory such as /etc or / would open the data directory, or a file that another option names. */
export async function checkAllowedDirectories(values: ServerValues): Promise<void> {
  for (const directory of values.allowedDirectories) {
    for (const name of serverOptionNames) {
      const value = values[name];
      if (typeof value !== 'string' || (serverTable[name].type !== pathValue && name !== 'backupUrl')) continue;
      // The backups may be in a directory from which an administrator restores. No target can write into them.
      if (name === 'backupUrl' && !isUrl(value)) continue;
      for (const path of localPathsOf(value)) {
        if (!isInside(await withoutLinks(path), await withoutLinks(directory))) continue;
        const key = keyOf(serverTable, name);
        const problem = `allowed-directories has ${directory}, which opens ${path} (${key}) to access keys`;
        throw new CopysetError('request.invalid', `${problem}. Name a directory that does not contain it`);
      }
    }
  }
}
