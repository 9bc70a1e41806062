/** One entry of the table of options (options.ts). */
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
};

export function option<T>(type: ValueType<T>, fallback: T, text: string): Option<T> & { readonly default: T } {
  return { type, default: fallback, text };
}

export function optional<T>(type: ValueType<T>, text: string): Option<T> {
  return { type, default: undefined, text };
}

/** The topic is the heading under which the help and the reference list an option. */
export type OptionInTopic<Entry = Option> = Entry & { readonly topic: string };

export function inTopic<Part extends Record<string, Option>>(topic: string, part: Part) {
  const entries = Object.entries(part).map(([name, entry]) => [name, { ...entry, topic }]);
  return Object.fromEntries(entries) as { readonly [Name in keyof Part]: OptionInTopic<Part[Name]> };
}
