/** Reads options at startup from flags, environment and file, and records the source of each value. */
import { CopysetError } from '../errors.ts';
import { nearestName, seeChangelog } from '../text/spelling.ts';
import type { ConfigFile } from './file.ts';
import type { Option } from './option.ts';
import { flagOf, type OptionName, options, type Values } from './options.ts';
import { readValue } from './value.ts';
import { asVariable, variablePrefix as prefix, variableOf } from './variables.ts';

/** `copyset lock` sets these for its command. They are not options. */
const lockVariables = ['COPYSET_LOCK', 'COPYSET_LOCKS', 'COPYSET_LOCK_TOKEN'];

const allNames = Object.keys(options) as OptionName[];

export type Given = Readonly<Record<string, string | boolean | undefined>>;
export type Environment = Readonly<Record<string, string | undefined>>;

/** Sources with lower priority than flags and environment. `defaults` replace the defaults in options.ts. */
export type FurtherSources = {
  readonly file?: ConfigFile | undefined;
  /** The file in the data directory, which counts where `file` is silent. */
  readonly nodeFile?: ConfigFile | undefined;
  readonly defaults?: Defaults | undefined;
};
export type Defaults = Partial<Values<OptionName>>;

/** The source of each value, such as `--listen`, `COPYSET_LISTEN`, `copyset.yaml:3` or `default`. */
export type Origins<Name extends OptionName> = { readonly [Each in Name]: string };

export type Resolved<Name extends OptionName> = { readonly values: Values<Name>; readonly origins: Origins<Name> };

/** Returns each option's value and source. An invalid value throws `request.invalid`, which names the source. */
export function resolveWithOrigins<Name extends OptionName>(
  names: readonly Name[],
  given: Given,
  environment: Environment,
  further: FurtherSources = {},
): Resolved<Name> {
  const found = names.map((name) => [name, resolve(name, given[name], environment, further)] as const);
  const values = Object.fromEntries(found.map(([name, { value }]) => [name, value]));
  const origins = Object.fromEntries(found.map(([name, { origin }]) => [name, origin]));
  return { values: Object.freeze(values) as Values<Name>, origins: origins as Origins<Name> };
}

export function resolveOptions<Name extends OptionName>(
  names: readonly Name[],
  given: Given,
  environment: Environment,
  further: FurtherSources = {},
): Values<Name> {
  return resolveWithOrigins(names, given, environment, further).values;
}

/**
 * Rejects an unknown environment variable whose name is close to that of an option. Other unknown variables that begin
 * with COPYSET_ are allowed, because Kubernetes creates such variables for a service named "copyset".
 */
export function rejectMisspelledVariables(names: readonly OptionName[], environment: Environment): void {
  // The name of another option is no misspelling, even if that option has no variable.
  const known = new Set([...allNames.map(asVariable), ...lockVariables]);
  const wanted = names.flatMap((name) => variableOf(name)?.slice(prefix.length) ?? []);
  for (const variable of Object.keys(environment)) {
    if (!variable.startsWith(prefix) || known.has(variable)) continue;
    const near = nearestName(variable.slice(prefix.length), wanted);
    if (near === undefined) continue;
    throw new CopysetError(
      'request.invalid',
      `unknown environment variable ${variable}; did you mean ${prefix}${near}? ${seeChangelog}`,
    );
  }
}

/**
 * Throws `request.invalid` if a variable is named like one of these options, which does not read it. A user who has set
 * COPYSET_DRY_RUN would otherwise lose data. The variables of a server are allowed, because commands often run in its
 * environment: COPYSET_LISTEN is the server's address, although `balancer` has a flag `--listen` of its own.
 */
export function rejectUnreadVariables(names: readonly OptionName[], environment: Environment): void {
  const hasReader = (variable: string) => allNames.some((name) => variableOf(name) === variable);
  const unread = names.filter((name) => environment[asVariable(name)] !== undefined && !hasReader(asVariable(name)));
  if (unread.length === 0) return;
  const [variables, flags] = [asVariable, flagOf].map((spell) => unread.map(spell).join(' and '));
  throw new CopysetError(
    'request.invalid',
    `this command does not read ${variables}, so nothing was done; unset ${variables}, and pass ${flags} instead. ` +
      seeChangelog,
  );
}

type ResolvedValue = { readonly value: unknown; readonly origin: string };

function resolve(
  name: OptionName,
  flag: string | boolean | undefined,
  environment: Environment,
  { file: mainFile, nodeFile, defaults }: FurtherSources,
): ResolvedValue {
  const { type, default: tableDefault }: Option = options[name];
  const file = mainFile?.entries.has(name) ? mainFile : nodeFile;
  const fromFile = file?.entries.get(name);
  if (typeof flag === 'boolean') return { value: flag, origin: flagOf(name) };
  if (flag !== undefined) return { value: readValue(type, flag, flagOf(name)), origin: flagOf(name) };
  const variable = variableOf(name);
  if (variable !== undefined && environment[variable] !== undefined)
    return { value: readValue(type, environment[variable], variable), origin: variable };
  if (fromFile !== undefined) return { value: fromFile.value, origin: `${file?.path}:${fromFile.line}` };
  return { value: defaults?.[name] ?? tableDefault, origin: 'default' };
}
