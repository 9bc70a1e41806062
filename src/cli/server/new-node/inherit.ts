/** Decides which settings of its site a joining node takes. The node always keeps its own settings. */
import { existsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readConfigFile } from '../../../base/config/file.ts';
import { keyOf } from '../../../base/config/option.ts';
import { resolveOptions } from '../../../base/config/resolve.ts';
import { CopysetError } from '../../../base/errors.ts';
import { nodeConfigName } from '../../../contracts/options/shared.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { comparedSettings, type InheritedValues, inheritedNames } from '../../../server/options/site-settings.ts';
import { serverOptionNames, serverTable } from '../../../server/options/table.ts';
import { actAs, type FileOwner } from '../../../store/startup/directory/file-owner.ts';
import { defaultMasterKeyFile } from '../../../store/startup/master-key-file.ts';
import { serveDefaults } from '../commands/serve.ts';

type Name = keyof InheritedValues;
type Place = { readonly directory: string; readonly config: string | undefined; readonly owner: FileOwner | undefined };
/** The site's settings, and the path of its master key if that is the default one. */
type SiteOffer = { readonly settings: InheritedValues; readonly defaultMasterKey?: string | undefined };
export type OwnSettings = Place & { readonly values: InheritedValues };
export type Inheritance = {
  readonly values: InheritedValues;
  /** The names of `values` in a configuration file. */
  readonly keys: readonly string[];
  readonly warnings: readonly string[];
};

/** Reads the files that the server will read. The variables of this shell do not count, because it will lack them. */
export async function readOwnSettings(place: Place, given: InheritedValues): Promise<OwnSettings> {
  const paths = [join(place.directory, nodeConfigName), place.config ?? ''].filter((path) => existsSync(path));
  const files = await Promise.all(paths.map((path) => readConfigFile(serverTable, path, serverOptionNames)));
  const entries = files.flatMap((file) => [...file.entries].map(([name, { value }]) => [name, value]));
  return { ...place, values: { ...Object.fromEntries(entries), ...given } };
}

/** Files are never copied: a certificate fits one machine, and an invitation must not lead to the master key. */
export async function refuseMissingFiles(own: OwnSettings, files: InheritedValues): Promise<void> {
  const missing: string[] = [];
  using _ = actAs(own.owner);
  for (const name of namesToTake(own, files)) {
    const path = files[name] as string;
    await open(path).then(
      (file) => file.close(),
      () => missing.push(`${path} (${keyOf(serverTable, name)})`),
    );
  }
  if (missing.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `The site uses files that the server cannot read on this machine: ${missing.join(', ')}. Put them there, or set ` +
      `these options to other paths in ${own.config ?? 'a file that you name with --config'}. Then join again`,
  );
}

/** Returns what the first node of a site adds to its own settings, so that nothing crosses the network readable. */
export function firstSettings({ values }: OwnSettings): InheritedValues {
  return (values.tls ?? values.tlsCert) === undefined ? { tls: 'site' } : {};
}

export function inherit(own: OwnSettings, site: SiteOffer): Inheritance {
  const { settings, defaultMasterKey } = site;
  const defaults = resolveOptions(serverTable, inheritedNames, { defaults: serveDefaults });
  const names = namesToTake(own, settings).filter((name) => !isDeepStrictEqual(settings[name], defaults[name]));
  const values: InheritedValues = Object.fromEntries(names.map((name) => [name, settings[name]]));
  const there = comparedSettings(settings);
  const warnings = Object.entries(comparedSettings({ ...defaults, ...values, ...own.values }))
    .filter(([key, here]) => here !== there[key])
    .map(([key, here]) => `The option ${key} is ${here} on this machine, but ${there[key]} in the site.`);
  if (defaultMasterKey !== undefined && !hasMasterKey(own))
    warnings.push(
      'This node lacks the master key for encrypted objects. ' +
        `Copy ${defaultMasterKey} from another node to ${defaultMasterKeyFile(own.directory)}, and restart this one.`,
    );
  if (values.backupUrl !== undefined && !isUrl(values.backupUrl) && !existsSync(values.backupUrl))
    warnings.push(`Any node may make the backups, so mount ${values.backupUrl} on this machine too.`);
  return { values, keys: names.map((each) => keyOf(serverTable, each)), warnings };
}

function namesToTake(own: OwnSettings, offered: InheritedValues): Name[] {
  const { tls, tlsCert } = own.values;
  // A node that has one kind of certificate does not take the other.
  const replaced: Partial<Record<Name, boolean>> = {
    tls: tlsCert !== undefined,
    tlsNames: tlsCert !== undefined,
    tlsCert: tls !== undefined,
    tlsKey: tls !== undefined,
    masterKeyFile: hasMasterKey(own),
  };
  return inheritedNames.filter((name) => offered[name] !== undefined && !(name in own.values) && !replaced[name]);
}

function hasMasterKey({ values, directory }: OwnSettings): boolean {
  return values.masterKeyFile !== undefined || existsSync(defaultMasterKeyFile(directory));
}
