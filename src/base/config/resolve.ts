/** Reads options at startup from flags, environment and file, and records the source of each value. */
import { CopysetError } from '../errors.ts';
import { nearestName, seeChangelog } from '../text/spelling.ts';
import type { ConfigFile } from './file.ts';
import {
  asVariable,
  flagOf,
  namesOf,
  type Option,
  type OptionTable,
  variablePrefix as prefix,
  type Values,
  variableOf,
} from './option.ts';
import { readValue } from './value.ts';

export type Given = Readonly<Record<string, string | boolean | undefined>>;
export type Environment = Readonly<Record<string, string | undefined>>;

/** Where values come from. Each source overrides those after it, and all of them override the table's defaults. */
type Sources<Defaults> = {
  /** The flags. */
  readonly given?: Given;
  readonly environment?: Environment;
  readonly file?: ConfigFile | undefined;
  /** The file in the data directory, which counts where `file` is silent. */
  readonly nodeFile?: ConfigFile | undefined;
  readonly defaults?: Defaults | undefined;
};

/** The source of each value, such as `--listen`, `COPYSET_LISTEN`, `copyset.yaml:3` or `default`. */
export type Origins<Name extends PropertyKey> = { readonly [Each in Name]: string };

export type Resolved<Table, Name extends keyof Table = keyof Table> = {
  readonly values: Values<Table, Name>;
  readonly origins: Origins<Name>;
};

/** Returns each option's value and source. An invalid value throws `request.invalid`, which names the source. */
export function resolveWithOrigins<Table extends OptionTable, Name extends keyof Table & string>(
  table: Table,
  names: readonly Name[],
  sources: Sources<NoInfer<Partial<Values<Table>>>> = {},
): Resolved<Table, Name> {
  const found = names.map((name) => [name, resolve<Name>(table, name, sources)] as const);
  const values = Object.fromEntries(found.map(([name, { value }]) => [name, value]));
  const origins = Object.fromEntries(found.map(([name, { origin }]) => [name, origin]));
  return { values: Object.freeze(values) as Values<Table, Name>, origins: origins as Origins<Name> };
}

export function resolveOptions<Table extends OptionTable, Name extends keyof Table & string>(
  table: Table,
  names: readonly Name[],
  sources: Sources<NoInfer<Partial<Values<Table>>>> = {},
): Values<Table, Name> {
  return resolveWithOrigins(table, names, sources).values;
}

/**
 * Rejects an unknown environment variable whose name is close to that of an option. Other unknown variables that begin
 * with COPYSET_ are allowed, because Kubernetes creates such variables for a service named "copyset".
 */
export function rejectMisspelledVariables<Name extends string>(
  table: OptionTable<Name>,
  names: readonly NoInfer<Name>[],
  environment: Environment,
): void {
  // The name of another option is no misspelling, even if that option has no variable.
  const known = new Set(namesOf(table).map((name) => asVariable(table, name)));
  const wanted = names.flatMap((name) => variableOf(table, name)?.slice(prefix.length) ?? []);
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
export function rejectUnreadVariables<Name extends string>(
  table: OptionTable<Name>,
  names: readonly NoInfer<Name>[],
  environment: Environment,
): void {
  const hasReader = (variable: string) => namesOf(table).some((name) => variableOf(table, name) === variable);
  const unread = names.filter(
    (name) => environment[asVariable(table, name)] !== undefined && !hasReader(asVariable(table, name)),
  );
  if (unread.length === 0) return;
  const [variables, flags] = [asVariable, flagOf].map((spell) =>
    unread.map((name) => spell(table, name)).join(' and '),
  );
  throw new CopysetError(
    'request.invalid',
    `this command does not read ${variables}, so nothing was done; unset ${variables}, and pass ${flags} instead. ` +
      seeChangelog,
  );
}

type ResolvedValue = { readonly value: unknown; readonly origin: string };

function resolve<Name extends string>(
  table: OptionTable<Name>,
  name: Name,
  { given = {}, environment = {}, file: mainFile, nodeFile, defaults }: Sources<Readonly<Record<string, unknown>>>,
): ResolvedValue {
  const { type, default: tableDefault }: Option = table[name];
  const flag = given[name];
  const file = mainFile?.entries.has(name) ? mainFile : nodeFile;
  const fromFile = file?.entries.get(name);
  if (typeof flag === 'boolean') return { value: flag, origin: flagOf(table, name) };
  if (flag !== undefined) return { value: readValue(type, flag, flagOf(table, name)), origin: flagOf(table, name) };
  const variable = variableOf(table, name);
  if (variable !== undefined && environment[variable] !== undefined)
    return { value: readValue(type, environment[variable], variable), origin: variable };
  if (fromFile !== undefined) return { value: fromFile.value, origin: `${file?.path}:${fromFile.line}` };
  return { value: defaults?.[name] ?? tableDefault, origin: 'default' };
}
