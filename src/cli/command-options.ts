/**
 * Resolves the options of a command. A server reads all of them from its configuration file. Other commands read the
 * same file only to find that server and its root key.
 */

import { accessSync, constants } from 'node:fs';
import { join } from 'node:path';
import type { ConfigFile } from '../base/config/file.ts';
import {
  type Environment,
  type Given,
  type Resolved,
  rejectMisspelledVariables,
  rejectUnreadVariables,
  resolveOptions,
  resolveWithOrigins,
} from '../base/config/resolve.ts';
import type { Command, CommandContext } from '../clients/terminal/command.ts';
import { rootKeyOf } from '../contracts/options/secret-files.ts';
import { nodeConfigName } from '../contracts/options/shared.ts';
import { withoutLockVariables } from './common/lock-variables.ts';
import { allOptions, type OptionName, optionNamesOf } from './options.ts';
import { devOptionNames } from './server/options.ts';

type CommandOptions = Resolved<typeof allOptions> & Pick<CommandContext, 'configuredKey'>;

type OptionFile = ConfigFile<OptionName>;

const rootKeyNames = ['rootAccessKeyId', 'rootSecretKey', 'rootSecretKeyFile'] as const;

/**
 * Resolves a command's options from flags, environment variables and the configuration file. `serviceFile` is the
 * configuration file of the installed service. It lets commands find the service's store without any option.
 */
export async function optionsOf(
  command: Command,
  given: Given,
  environment: Environment,
  { serviceFile = '/etc/copyset.yaml', localStore = 'copyset-data' } = {},
): Promise<CommandOptions> {
  const names = optionNamesOf(command.options);
  const inFile = command.inFile && optionNamesOf(command.inFile);
  rejectUnreadVariables(allOptions, names, environment);
  const { XDG_STATE_HOME: stateHome } = environment;
  const defaults = { ...(stateHome ? { stateDir: join(stateHome, 'copyset') } : {}), ...command.defaults };
  const path = names.includes('config')
    ? resolveOptions(allOptions, ['config'], { given, environment }).config
    : undefined;
  if (inFile !== undefined) {
    rejectMisspelledVariables(allOptions, inFile, withoutLockVariables(environment));
    const file = await readFileAt(path, inFile);
    const nodeFile = inFile.includes('catalog') ? await readNodeFile(given, environment, file) : undefined;
    const resolved = resolveWithOrigins(allOptions, names, { given, environment, defaults, file, nodeFile });
    return { ...resolved, configuredKey: async () => undefined };
  }
  const isChosen = path !== undefined || given.dir !== undefined || environment.COPYSET_DIR !== undefined;
  const usesService = !isChosen && names.includes('dir') && shouldUseService(serviceFile, localStore);
  const whole = await readFileAt(usesService ? serviceFile : path, devOptionNames);
  const wanted: readonly OptionName[] = ['dir', ...optionNamesOf(command.fromServerFile ?? [])];
  const file = only(wanted, whole);
  // A store that the flag --config names takes precedence over COPYSET_DIR, which may have been set long ago.
  const namesStore = given.config !== undefined && file?.entries.has('dir') === true;
  const variables = namesStore ? { ...environment, COPYSET_DIR: undefined } : environment;
  const nodeFile = command.fromServerFile && only(wanted, await readNodeFile(given, variables, file));
  return {
    ...resolveWithOrigins(allOptions, names, { given, environment: variables, defaults, file, nodeFile }),
    configuredKey: async () => {
      const key = whole && rootKeyOf(resolveOptions(allOptions, rootKeyNames, { environment, file: whole }));
      // Users who are not allowed to read the service's secret can still use their own key.
      return usesService ? key?.catch(() => undefined) : key;
    },
  };
}

function only(names: readonly OptionName[], file: OptionFile | undefined): OptionFile | undefined {
  return file && { ...file, entries: new Map([...file.entries].filter(([name]) => names.includes(name))) };
}

/** Reads the configuration that `node init` or `node join` has written to the data directory, if there is one. */
async function readNodeFile(given: Given, environment: Environment, file: ConfigFile | undefined) {
  const path = join(resolveOptions(allOptions, ['dir'], { given, environment, file }).dir, nodeConfigName);
  const names = devOptionNames.filter((name) => name !== 'dir');
  return isReadable(path) ? readFileAt(path, names) : undefined;
}

/** Reads the configuration file, if there is one. The YAML parser is loaded only in that case. */
async function readFileAt(path: string | undefined, names: readonly OptionName[]): Promise<OptionFile | undefined> {
  if (path === undefined) return undefined;
  const { readConfigFile } = await import('../base/config/file.ts');
  return readConfigFile(allOptions, path, names);
}

/** Whether to use the store of the installed service. A store in the current directory takes precedence. */
function shouldUseService(serviceFile: string, localStore: string): boolean {
  return !isReadable(localStore) && isReadable(serviceFile);
}

/** An asynchronous call would start all threads of the pool, which a short command does not need. */
function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return true;
  } catch {
    return false; // It does not matter why the path is unreadable.
  }
}
