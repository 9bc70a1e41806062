/** Picks the options that a joining node inherits, and those that `status` compares between the nodes. */

import type { Option } from '../../base/config/option.ts';
import { keyOf } from '../../base/config/option.ts';
import { type ComparedSettings, notSet } from '../../contracts/options/scope.ts';
import { type ServerValues, serverOptionNames, serverTable } from './table.ts';

/** The values of the inherited options, with absolute paths. URLs among them can contain passwords. */
export type InheritedValues = Partial<ServerValues>;

export const inheritedNames = serverOptionNames.filter((name) =>
  ['site', 'file', 'preset'].includes(serverTable[name].scope),
);

export function filesAmong(values: InheritedValues): InheritedValues {
  return Object.fromEntries(
    inheritedNames.flatMap((name) => (serverTable[name].scope === 'file' ? [[name, values[name]]] : [])),
  );
}

export function comparedSettings(values: InheritedValues): ComparedSettings {
  // The master key also has a default place, so `status` compares the keys themselves.
  const names = inheritedNames.filter((name) => serverTable[name].scope !== 'preset' && name !== 'masterKeyFile');
  return Object.fromEntries(names.map((name) => [keyOf(serverTable, name), textOf(name, values[name]) || notSet]));
}

/**
 * The query of a URL is left out, because it can have a secret, or a path on one machine. The endpoint of the backups
 * stays, because it says where they are.
 */
function textOf(name: keyof ServerValues, value: unknown): string {
  if (value === undefined) return '';
  if (serverTable[name].scope === 'file') return 'set';
  const { type }: Option = serverTable[name];
  if (Array.isArray(value))
    return value
      .map((item) => type.print([item]))
      .sort()
      .join();
  const text = type.print(value);
  if (!text.includes('://')) return text;
  const endpoint = name === 'backupUrl' ? URL.parse(URL.parse(text)?.searchParams.get('endpoint') ?? '') : null;
  return text.replace(/\?.*/, '') + (endpoint === null ? '' : `?endpoint=${endpoint.origin}`);
}
