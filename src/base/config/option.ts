/**
 * An option, and a table of options. The option `nodeName` is the flag `--node-name`, the key `node-name` in the
 * configuration file, and perhaps the variable `COPYSET_NODE_NAME`. Each option is declared beside its subject.
 */
import type { ValueType } from './value.ts';

export type Option<T = unknown> = {
  readonly type: ValueType<T>;
  /** Undefined if the default depends on something else; `text` then explains the default. */
  readonly default: T | undefined;
  readonly text: string;
  /** The letter of the short flag, such as `r` for `-r`. */
  readonly short?: string;
  /** The flag, if it is not the option's name. Options that no command uses together can share a flag. */
  readonly flag?: string;
  readonly hasVariable?: boolean;
};

export function option<T>(type: ValueType<T>, fallback: T, text: string): Option<T> & { readonly default: T } {
  return { type, default: fallback, text };
}

export function optional<T>(type: ValueType<T>, text: string): Option<T> {
  return { type, default: undefined, text };
}

/**
 * Only servers and connections have environment variables. An option that says what one command does has none, because
 * a forgotten variable would apply to every later command, and could delete data.
 */
export function withVariable<Entry extends Option>(entry: Entry): Entry {
  return { ...entry, hasVariable: true };
}

export type OptionTable<Name extends string = string> = Readonly<Record<Name, Option>>;

type ValueOf<Entry> = Entry extends { readonly type: ValueType<infer T>; readonly default: infer Default }
  ? T | Extract<Default, undefined>
  : never;

export type Values<Table, Name extends keyof Table = keyof Table> = { readonly [Each in Name]: ValueOf<Table[Each]> };

export function namesOf<Name extends string>(table: OptionTable<Name>): readonly Name[] {
  return Object.keys(table) as Name[];
}

/**
 * The flag of an option: `blockBytes` becomes `--block-bytes`. The suffix `Ms` is dropped, because users write
 * durations with a unit: `lostAfterMs` becomes `--lost-after`.
 */
export function flagOf<Name extends string>(table: OptionTable<Name>, name: NoInfer<Name>): string {
  const { flag = name }: Option = table[name];
  return `--${flag.replace(/Ms$/, '').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** The key of an option in the configuration file: `blockBytes` becomes `block-bytes`. */
export function keyOf<Name extends string>(table: OptionTable<Name>, name: NoInfer<Name>): string {
  return flagOf(table, name).slice(2);
}

export const variablePrefix = 'COPYSET_';

/** The environment variable of an option, if it has one: `nodeName` becomes `COPYSET_NODE_NAME`. */
export function variableOf<Name extends string>(table: OptionTable<Name>, name: NoInfer<Name>): string | undefined {
  return table[name].hasVariable ? asVariable(table, name) : undefined;
}

/** Spells an option as a variable, whether or not it has one. */
export function asVariable<Name extends string>(table: OptionTable<Name>, name: NoInfer<Name>): string {
  return variablePrefix + keyOf(table, name).replaceAll('-', '_').toUpperCase();
}

export function hasFlag({ type }: Option): boolean {
  return type.hidden !== true;
}

/** Prints the option's default, or `instead` if that is given. Returns an empty string if there is no default. */
export function defaultText({ type, default: own }: Option, instead?: unknown): string {
  const value = instead ?? own;
  return value === undefined ? '' : type.print(value);
}
