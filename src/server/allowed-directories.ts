/** Connects the option `allowed-directories` to the admin API. */
import { type AllowedPlaces, localPathsOf } from '../api/admin/allowed-places.ts';
import { keyOf, options as table } from '../base/config/options.ts';
import { type ServerValues, serverOptionNames } from '../base/config/server-values.ts';
import { path as pathValue } from '../base/config/value.ts';
import { isUrl } from '../base/config/volume-location.ts';
import { CopysetError } from '../base/errors.ts';
import { isInside, withoutLinks } from '../base/real-path.ts';
import { allTargets, targetCodec } from '../store/catalog/records/target.ts';
import { collectRecords } from '../store/catalog/stored.ts';
import { pathsOf } from '../store/startup/directory/open-directory.ts';
import type { Storage } from '../store/startup/storage.ts';
import type { ServerOptions } from './running-server.ts';

export type PlaceSettings = Pick<ServerOptions, 'allowedDirectories' | 'volumes' | 'backupUrl'>;

export function allowedPlaces(
  { registry, context }: Pick<Storage, 'registry' | 'context'>,
  options: PlaceSettings,
): AllowedPlaces {
  return {
    directories: options.allowedDirectories ?? [],
    inUse: async (name, call) => {
      if (name === 'addTarget')
        return (await collectRecords(context.kv, targetCodec, allTargets, call)).map(({ url }) => url);
      if (name !== 'addVolume' && name !== 'replaceVolume') return options.backupUrl ? [options.backupUrl] : [];
      const own = registry.all().filter(({ entry, isOnOtherNode }) => !isOnOtherNode || isUrl(entry.path));
      return [...pathsOf(options.volumes), ...own.map(({ entry }) => entry.path)];
    },
  };
}

/** Rejects if a directory such as /etc or / would open the data directory, or a file that another option names. */
export async function checkAllowedDirectories(values: ServerValues): Promise<void> {
  for (const directory of values.allowedDirectories) {
    for (const name of serverOptionNames) {
      const value = values[name];
      if (typeof value !== 'string' || (table[name].type !== pathValue && name !== 'backupUrl')) continue;
      // The backups may be in a directory from which an administrator restores. No target can write into them.
      if (name === 'backupUrl' && !isUrl(value)) continue;
      for (const path of localPathsOf(value)) {
        if (!isInside(await withoutLinks(path), await withoutLinks(directory))) continue;
        const problem = `allowed-directories has ${directory}, which would open ${path} (${keyOf(name)}) to access keys`;
        throw new CopysetError('request.invalid', `${problem}. Name a directory that does not contain it`);
      }
    }
  }
}
