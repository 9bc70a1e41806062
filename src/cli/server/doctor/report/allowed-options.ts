/** Says which options of the server are set. It shows only numbers, switches and the choices that the help lists. */

import type { Option } from '../../../../base/config/option.ts';
import { keyOf } from '../../../../base/config/option.ts';
import type { Origins } from '../../../../base/config/resolve.ts';
import { type ServerValues, serverOptionNames, serverTable } from '../../../../server/options/table.ts';

export type Configuration = { readonly values: ServerValues; readonly origins: Origins<keyof ServerValues> };

export function allowedOptions({ values, origins }: Configuration): Record<string, string> {
  const given = serverOptionNames.filter((name) => origins[name] !== 'default');
  return Object.fromEntries(given.map((name) => [keyOf(serverTable, name), describe(serverTable[name], values[name])]));
}

function describe({ type }: Option, value: unknown): string {
  if (typeof value === 'number' || typeof value === 'boolean') return type.print(value);
  if (Array.isArray(value)) return `(a list of ${value.length})`;
  // A choice such as `postgres://…` stands for all URLs of that scheme.
  const fits = (choice: string) =>
    typeof value === 'string' && (choice.endsWith('://…') ? value.startsWith(choice.slice(0, -1)) : value === choice);
  return type.form.split('|').find(fits) ?? '(set)';
}
