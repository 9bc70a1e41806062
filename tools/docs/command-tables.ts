/** Prints the references of commands and options, under the same headings as in the help. */

import { planCommands } from '../../planner/commands.ts';
import { byTopic, defaultText, flagOf, hasFlag, type OptionName, options } from '../../src/base/config/options.ts';
import { variableOf } from '../../src/base/config/variables.ts';
import { commands } from '../../src/cli/all-commands.ts';
import { type Command, commandsOf } from '../../src/clients/terminal/command.ts';
import { headings } from '../../src/clients/terminal/headings.ts';
import { scopes } from '../../src/server/options/site-settings.ts';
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

function commandRow({ name, arguments: given, options: taken, text }: Command): readonly string[] {
  const forms = given.map((each) => (each.optional ? `[${each.name}]` : `<${each.name}>`));
  const isServer = serverOptions.every((each) => taken.includes(each));
  const listed = isServer ? taken.filter((each) => !serverOptions.includes(each)) : taken;
  const flags = listed.filter(hasFlag).map((each) => `\`${flagOf(each)}\``);
  if (isServer) flags.push('and all [options of the server](options.md)');
  return [`\`${['copyset', name, ...forms].join(' ')}\``, text, flags.join(' ')];
}

export function printOptions(): string {
  const head = ['flag', 'environment', 'default', 'server', 'description'];
  return [...byTopic(Object.keys(options) as OptionName[])]
    .map(([topic, names]) => `## ${topic}\n\n${markdownTable(head, names.map(optionRow))}`)
    .join('\n\n');
}

function optionRow(name: OptionName): readonly string[] {
  const { type, text } = options[name];
  const flag = hasFlag(name) ? `\`${`${flagOf(name)} ${type.form}`.trim()}\`` : '';
  const variable = variableOf(name);
  return [
    flag,
    variable === undefined ? '' : `\`${variable}\``,
    defaultText(name),
    serverOptions.includes(name) ? scopes[name as keyof typeof scopes] : '',
    text,
  ];
}
