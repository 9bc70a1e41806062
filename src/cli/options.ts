/**
 * All options of all commands. The flags, the help and docs/reference/options.md are derived from this table. Only the
 * program needs it whole, because any command may have to read the configuration file of a server to find its store.
 */
import { planOptions } from '../../planner/options.ts';
import type { Command } from '../clients/terminal/command.ts';
import { commonOptions } from '../clients/terminal/options.ts';
import { everydayTable } from './client/options/table.ts';
import { devOptions, serverCommandTable } from './server/options.ts';

/** These lead their topics in the help of `dev`. */
const leading = { catalog: serverCommandTable.catalog, ...devOptions, sites: commonOptions.sites };

export const allOptions = { ...leading, ...serverCommandTable, ...everydayTable, ...planOptions };

export type OptionName = keyof typeof allOptions;

/** Every command is typed against a part of `allOptions`, but the type `Command` does not say which. */
export function optionNamesOf(names: Command['options']): readonly OptionName[] {
  return names as readonly OptionName[];
}
