/** The general types of option values: how each is read from text and printed. */

import { CopysetError } from '../errors.ts';
import { ipRange } from '../net/ip-range.ts';

export type ValueType<T> = {
  /** The expected syntax as shown in help and error messages, such as `HOST:PORT`. Empty for a switch. */
  readonly form: string;
  /** An explanation of the syntax, appended to the error message for an invalid value. */
  readonly advice?: string;
  /** Parses the text. Returns undefined if the text is invalid. */
  read(text: string): T | undefined;
  /** The value as a user would write it. */
  print(value: T): string;
  /** The flag can be given several times to build a list. */
  readonly repeats?: boolean;
  /** Whether this text of a repeated flag is no list, so that only the later of two flags counts. */
  readonly standsAlone?: (text: string) => boolean;
  /**
   * Set if the flag's position on the command line matters, as for `--include` and `--exclude`. `read` then receives
   * one line for each use of the flag, and each line begins with that position.
   */
  readonly isOrdered?: true;
  /** Set for a secret. A secret is never shown and has no flag, because other users can see command lines. */
  readonly hidden?: true;
  /** Allows a YAML list in the configuration file. */
  readonly rows?: RowsType<T>;
};

/** Describes a YAML list. An item is either a map of `fields`, or just the value of the field named `main`. */
export type RowsType<T> = {
  readonly main: string;
  readonly fields: Readonly<Record<string, ValueType<unknown>>>;
  /** Combines the rows into the option's value. Returns undefined if the list as a whole is invalid. */
  of(rows: readonly Readonly<Record<string, unknown>>[]): T | undefined;
};

export type Address = { readonly host: string; readonly port: number };

const switchTexts: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['1', true],
  ['false', false],
  ['0', false],
]);
export const byteUnits = { B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50 } as const;
/** Decimal units are accepted in input, but never used for output. */
export const decimalByteUnits = { kB: 1e3, KB: 1e3, MB: 1e6, GB: 1e9, TB: 1e12, PB: 1e15 } as const;
const timeUnits = { ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 } as const;

export const path: ValueType<string> = {
  form: 'PATH',
  read: (text) => (text === '' || text.includes('\0') ? undefined : text),
  print: String,
};

export const switchValue: ValueType<boolean> = {
  form: '',
  read: (text) => switchTexts.get(text),
  print: String,
};

/** A host and a port. IPv6 addresses need brackets. */
export const address: ValueType<Address> = {
  form: 'HOST:PORT',
  read: (text) => {
    const [, bracketed, plain, port] = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text) ?? [];
    const host = bracketed ?? plain;
    return host === undefined || Number(port) > 65_535 ? undefined : { host, port: Number(port) };
  },
  print: printAddress,
};

/** An IP address, or a range such as `10.0.0.0/8`. */
export const addressRange: ValueType<string> = {
  form: 'ADDRESS[/BITS]',
  read: (text) => (ipRange(text) === undefined ? undefined : text),
  print: String,
};

/** A DNS name in lower case: `s3.example.com`. */
export const hostName: ValueType<string> = {
  form: 'NAME',
  read: (text) => (text.length <= 253 && /^[a-z0-9-]{1,63}(?:\.[a-z0-9-]{1,63})*$/.test(text) ? text : undefined),
  print: String,
};

export function printAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function integer(min: number, max: number): ValueType<number> {
  return {
    form: `${min}..${max}`,
    read: (text) => (/^\d{1,15}$/.test(text) ? within(Number(text), min, max) : undefined),
    print: String,
  };
}

export function bytes(min: number, max: number): ValueType<number> {
  return inUnits(byteUnits, { min, max }, decimalByteUnits);
}

/** A duration with a unit, such as `10min`. The parsed value, `min` and `max` are in milliseconds. */
export function duration(min: number, max: number): ValueType<number> {
  return inUnits(timeUnits, { min, max });
}

/** Any non-empty text; the command validates it. */
export function anyText(form: string): ValueType<string> {
  return { form, read: (given) => (given === '' ? undefined : given), print: String };
}

export type OrderedPattern = { readonly position: number; readonly pattern: string };

/** Patterns that filter names, each with its position on the command line. */
export const patterns: ValueType<readonly OrderedPattern[]> = {
  form: 'PATTERN',
  read: (given) =>
    given.split('\n').flatMap((line) => {
      const [, position, pattern = ''] = /^(?:(\d+) )?(.*)$/s.exec(line) ?? [];
      return pattern === '' ? [] : [{ position: Number(position ?? 0), pattern }];
    }),
  print: (values) => values.map(({ pattern }) => pattern).join(' '),
  repeats: true,
  isOrdered: true,
};

/**
 * Splits at commas, and drops the spaces around them. An empty string is an empty list. If items may contain commas,
 * as URLs do, `beginning` says how an item begins.
 */
export function splitList(text: string, beginning = /^/): string[] {
  const items: string[] = [];
  for (const part of text === '' ? [] : text.split(',')) {
    const continues = items.length > 0 && !beginning.test(part.trimStart());
    items.push(continues ? `${items.pop()},${part}` : part);
  }
  return items.length === 1 ? items : items.map((item) => item.trim());
}

/** A comma-separated list. */
export function list<T>(item: ValueType<T>): ValueType<readonly T[]> {
  return {
    form: `${item.form},...`,
    read: (given) => {
      const items = splitList(given).map((each) => item.read(each));
      return items.every((each) => each !== undefined) ? items : undefined;
    },
    print: (values) => values.map((each) => item.print(each)).join(),
    repeats: true,
    rows: { main: 'item', fields: { item }, of: (rows) => rows.map((row) => row.item as T) },
  };
}

export function oneOf<const T extends string>(...choices: readonly T[]): ValueType<T> {
  return { form: choices.join('|'), read: (text) => choices.find((choice) => choice === text), print: String };
}

/** A value, or `auto`. */
export function orAuto<T>(given: ValueType<T>): ValueType<T | 'auto'> {
  return {
    form: `auto|${given.form}`,
    read: (text) => (text === 'auto' ? text : given.read(text)),
    print: (value) => (value === 'auto' ? 'auto' : given.print(value)),
  };
}

type Bounds = { readonly min: number; readonly max: number };

type Units = Readonly<Record<string, number>>;

/** A number and a unit without a space: `8MiB`, `10min`. `otherUnits` are accepted, but never printed. */
function inUnits(units: Units, { min, max }: Bounds, otherUnits: Units = {}): ValueType<number> {
  const readable = { ...units, ...otherUnits };
  return {
    advice: `write a number and, without a space, one of ${Object.keys(readable).join(', ')}`,
    form: `${printInUnits(min, units)}..${printInUnits(max, units)}`,
    read: (text) => {
      const [, number, unit = ''] = /^(\d{1,15}(?:\.\d{1,6})?)([A-Za-z]+)$/.exec(text) ?? [];
      const factor = Object.hasOwn(readable, unit) ? readable[unit] : undefined;
      return factor === undefined ? undefined : within(Math.round(Number(number) * factor), min, max);
    },
    print: (value) => printInUnits(value, units),
  };
}

/** Uses the largest unit that gives a whole number. */
function printInUnits(value: number, units: Units): string {
  const fits = Object.entries(units).filter(([, factor]) => value % factor === 0 && (value >= factor || factor === 1));
  const [unit, factor] = fits.at(-1) ?? ['', 1];
  return `${value / factor}${unit}`;
}

export function within(value: number, min: number, max: number): number | undefined {
  return value >= min && value <= max ? value : undefined;
}

/**
 * Parses `text`, or throws `request.invalid` with a message that names its `origin`. The message never contains a
 * secret or the password in a URL.
 */
export function readValue<T>(type: ValueType<T>, text: string, origin: string): T {
  const value = type.read(text);
  if (value !== undefined) return value;
  const [start, end] = [text.indexOf('://'), text.lastIndexOf('@')];
  const shown = start >= 0 && end > start ? `${text.slice(0, start)}://…${text.slice(end)}` : text;
  const found = type.hidden ? 'not a valid secret' : `"${shown}"`;
  const explanation = type.advice === undefined ? '' : `; ${type.advice}`;
  const advice = shown === text ? explanation : '. In a password, write / as %2F, ? as %3F, # as %23 and @ as %40';
  throw new CopysetError('request.invalid', `${origin} is ${found}; expected ${type.form || 'true or false'}${advice}`);
}
