/** Prints the references of commands and options, under the same headings as in the help. */

import { planCommands } from '../../planner/commands.ts';
import { defaultText, flagOf, hasFlag, namesOf, variableOf } from '../../src/base/config/option.ts';
import { commands } from '../../src/cli/all-commands.ts';
import { allOptions, type OptionName, optionNamesOf } from '../../src/cli/options.ts';
import { type Command, commandsOf } from '../../src/clients/terminal/command.ts';
import { headings } from '../../src/clients/terminal/headings.ts';
import { byTopic } from '../../src/contracts/options/topics.ts';
import { serverOptionNames } from '../../src/server/options/table.ts';
import { markdownTable } from './table.ts';

const serverOptions: readonly OptionName[] = serverOptionNames;

export function printCommands(): string {
  const sections = Object.entries(headings).map(([heading, entries]) => {
    const listed = Object.keys(entries).flatMap((word) => commandsOf(word, [...commands, ...planCommands]));
    return `## ${heading}\n\n${markdownTable(['command', 'description', 'options'], listed.map(commandRow))}`;
  });
  return sections.join('\n\n');
}

function commandRow({ name, arguments: given, options, text }: Command): readonly string[] {
  const taken = optionNamesOf(options);
  const forms = given.map((each) => (each.optional ? `[${each.name}]` : `<${each.name}>`));
  const isServer = serverOptions.every((each) => taken.includes(each));
  const listed = isServer ? taken.filter((each) => !serverOptions.includes(each)) : taken;
  const flags = listed.filter((each) => hasFlag(allOptions[each])).map((each) => `\`${flagOf(allOptions, each)}\``);
  if (isServer) flags.push('and all [options of the server](options.md)');
  return [`\`${['copyset', name, ...forms].join(' ')}\``, text, flags.join(' ')];
}

export function printOptions(): string {
  const head = ['flag', 'environment', 'default', 'server', 'description'];
  return [...byTopic(allOptions, namesOf(allOptions))]
    .map(([topic, names]) => `## ${topic}\n\n${markdownTable(head, names.map(optionRow))}`)
    .join('\n\n');
}

function optionRow(name: OptionName): readonly string[] {
  const entry = allOptions[name];
  const { type, text } = entry;
  const flag = hasFlag(entry) ? `\`${`${flagOf(allOptions, name)} ${type.form}`.trim()}\`` : '';
  const variable = variableOf(allOptions, name);
  return [
    flag,
    variable === undefined ? '' : `\`${variable}\``,
    defaultText(entry),
    'scope' in entry ? entry.scope : '',
    text,
  ];
}
