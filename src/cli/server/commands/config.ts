/** Checks the options, and shows where each value comes from. */

import { readConfigFile } from '../../../base/config/file.ts';
import type { Option } from '../../../base/config/option.ts';
import { keyOf } from '../../../base/config/option.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { serverOptionNames, serverTable } from '../../../server/options/table.ts';
import { serverOptions } from '../../../server/server-options.ts';
import { defineCommand } from '../options.ts';
import { serveDefaults } from './serve.ts';

type OptionRow = { readonly key: string; readonly value: string | null; readonly origin?: string };

export const configShow = defineCommand({
  name: 'config show',
  text: 'validate the configuration of `serve` and show the resulting options',
  arguments: [],
  options: ['config', 'origin', 'json', ...serverOptionNames],
  inFile: serverOptionNames,
  defaults: serveDefaults,
  run: async ({ options, origins }, { output }) => {
    await serverOptions(options);
    const rows = serverOptionNames.map((name): OptionRow => {
      const row = { key: keyOf(serverTable, name), value: textOf(name, options[name]) };
      return options.origin ? { ...row, origin: origins[name] } : row;
    });
    const columns = [
      { head: 'KEY', cell: ({ key }: OptionRow) => key },
      { head: 'VALUE', cell: ({ value }: OptionRow) => value ?? '-' },
      ...(options.origin ? [{ head: 'ORIGIN', cell: ({ origin = '' }: OptionRow) => origin }] : []),
    ];
    output.rows(rows, columns);
    return exitCodes.ok;
  },
});

export const configVerify = defineCommand({
  name: 'config verify',
  text: 'check each key and value of a configuration file, on a machine that lacks the files that it names',
  arguments: [{ name: 'file', text: 'the configuration file of `serve`' }],
  options: ['json'],
  run: async ({ args: [file = ''] }, { output }) => {
    const { entries } = await readConfigFile(serverTable, file, serverOptionNames);
    output.value(
      { keys: [...entries.keys()].map((each) => keyOf(serverTable, each)) },
      () => `Each key and value of ${file} is valid.\n`,
    );
    return exitCodes.ok;
  },
});

/** Formats the value of an option. A secret is shown as `(set)`. */
function textOf(name: keyof typeof serverTable, value: unknown): string | null {
  return value === undefined ? null : (serverTable[name] as Option).type.print(value);
}
