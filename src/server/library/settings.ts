/** Checks the settings that a program passes to `startServer`, and completes them from the option table. */

import type { Option } from '../../base/config/option.ts';
import { resolveOptions } from '../../base/config/resolve.ts';
import { address, readValue, type ValueType } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import { nearestName, seeChangelog } from '../../base/text/spelling.ts';
import { MiB } from '../../base/units.ts';
import { type ServerValues, serverOptionNames, serverTable } from '../options/table.ts';

type SettingName = Exclude<keyof ServerValues, 'dir'>;

/**
 * The options of `copyset serve`, in camel case. A setting is a value, with sizes in bytes and times in milliseconds,
 * or the text that its flag would take: `blockBytes: 2 ** 20` and `blockBytes: '1MiB'` mean the same.
 */
export type StoreSettings = { readonly [Name in SettingName]?: ValueOrText<ServerValues[Name]> | undefined };

/** A choice such as `'on' | 'off'` keeps its type, so that the compiler finds typing errors. */
type ValueOrText<Value> = Value extends string | undefined ? Value : Value | string;

const settingNames = serverOptionNames.filter((name) => name !== 'dir');

/**
 * Where a store in a test differs from the option table. It starts quickly, runs beside many others, and does not wait
 * long for a download that the test has abandoned.
 */
const testDefaults: Partial<ServerValues> = { volumes: 1, threads: 0, memoryBytes: 256 * MiB, drainTimeoutMs: 1_000 };

/** Every listener gets a free port, whatever its default in the option table is. */
const freePorts: Partial<ServerValues> = Object.fromEntries(
  settingNames
    .filter((name) => serverTable[name].type === address && serverTable[name].default !== undefined)
    .map((name) => [name, { host: '127.0.0.1', port: 0 }]),
);

/** Ignores the environment and configuration files. Throws `request.invalid` for an unknown or invalid setting. */
export function resolveSettings(settings: StoreSettings): Omit<ServerValues, 'dir'> {
  const given = Object.entries(settings)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => [name, readSetting(name, value)]);
  const defaults: Partial<ServerValues> = { ...freePorts, ...testDefaults, ...Object.fromEntries(given) };
  return resolveOptions(serverTable, settingNames, { defaults });
}

function readSetting(name: string, value: unknown): unknown {
  const known = settingNames.find((each) => each === name);
  if (known === undefined) {
    const near = name === 'dir' ? 'directory' : nearestName(name, ['directory', 'onLog', 'signal', ...settingNames]);
    throw new CopysetError(
      'request.invalid',
      `unknown option ${name}${near ? `; did you mean ${near}?` : '.'} ${seeChangelog}`,
    );
  }
  const { type }: Option = serverTable[known];
  if (typeof value === 'string') return readValue(type, value, name);
  // The option table can only check text. The value itself is returned, because printing leaves out passwords.
  readValue(type, printValue(type, value), name);
  return value;
}

/** JavaScript callers can pass a value of any type. One that cannot be printed gets a text that is invalid, too. */
function printValue(type: ValueType<unknown>, value: unknown): string {
  try {
    return type.print(value);
  } catch {
    return `(a value of type ${typeof value})`;
  }
}
