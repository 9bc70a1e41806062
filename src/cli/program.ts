/** Parses the command line, and runs the command. */

import { CommanderError, Option, Command as Parser } from 'commander';
import type { Option as OptionEntry } from '../base/config/option.ts';
import { defaultText, flagOf, hasFlag, variableOf } from '../base/config/option.ts';
import type { Given } from '../base/config/resolve.ts';
import { seeChangelog } from '../base/text/spelling.ts';
import { version } from '../base/version.ts';
import { type Command, commandsOf, type ExitCode, exitCodes, hasTopics } from '../clients/terminal/command.ts';
import { headings } from '../clients/terminal/headings.ts';
import { createOutput, escapingTerminal } from '../clients/terminal/print.ts';
import type { Terminal } from '../clients/terminal/terminal.ts';
import { byTopic } from '../contracts/options/topics.ts';
import { refuseUnexpandedPath } from '../contracts/options/unexpanded.ts';
import { everydayCommandsFor } from './client/everyday-commands.ts';
import { optionsOf } from './command-options.ts';
import { adminConnection } from './common/connect-admin.ts';
import { reportError } from './common/report-error.ts';
import { runWithConfirmation } from './confirmation.ts';
import { fullHelp, shortHelp } from './help.ts';
import { allOptions, type OptionName, optionNamesOf } from './options.ts';

/** Loads only the commands that the arguments can mean, so that an everyday command starts quickly. */
async function commandsFor(args: readonly string[]): Promise<readonly Command[]> {
  const everyday = await everydayCommandsFor(args);
  if (everyday !== undefined) return everyday;
  const { commands } = await import('./all-commands.ts');
  if (args[0] !== 'plan' && args[0] !== 'help') return commands;
  const { planCommands } = await import('../../planner/commands.ts');
  return [...commands, ...planCommands];
}

const unknownCommand = 'commander.unknownCommand';
const unknownNameCodes = [unknownCommand, 'commander.unknownOption'];

/** Runs one command line and resolves with the exit code. `args` does not include `node` or the script's path. */
export async function runProgram(args: readonly string[], terminal: Terminal): Promise<ExitCode> {
  let exitCode: ExitCode = exitCodes.ok;
  const program = parserOf(await commandsFor(args), terminal, async (command, given, positional) => {
    exitCode = await runCommand(command, { given, positional }, terminal);
  });
  try {
    await program.parseAsync(args, { from: 'user' });
    return exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander has already printed the error message.
    if (unknownNameCodes.includes(error.code)) terminal.err(`${seeChangelog}\n`);
    return error.exitCode === 0 ? exitCodes.ok : exitCodes.badInput;
  }
}

type Line = { readonly given: Given; readonly positional: readonly string[] };

async function runCommand(command: Command, { given, positional }: Line, terminal: Terminal): Promise<ExitCode> {
  try {
    const { values, origins, configuredKey } = await optionsOf(command, given, terminal.environment);
    for (const path of [values.stateDir, values.out]) if (path !== undefined) refuseUnexpandedPath(path);
    const output = createOutput(terminal, values.json);
    const call = { args: positional, options: values, origins };
    return await runWithConfirmation(command, call, {
      terminal: escapingTerminal(terminal),
      output,
      ...adminConnection(command, { values, origins, given }, terminal),
      configuredKey,
    });
  } catch (error) {
    return reportError(error, escapingTerminal(terminal), given.json === true);
  }
}

type Action = (command: Command, given: Given, positional: readonly string[]) => Promise<void>;

function parserOf(all: readonly Command[], terminal: Terminal, action: Action): Parser {
  const program = withTerminal(new Parser('copyset').version(version), terminal).enablePositionalOptions();
  const words = new Set(all.map(({ name }) => name.split(' ')[0]));
  for (const entries of Object.values(headings)) {
    for (const [word, text] of Object.entries<string | undefined>(entries)) {
      // The other words are needed only as suggestions for an unknown one.
      if (words.size === 1 && !words.has(word)) continue;
      const entry = withTerminal(program.command(word), terminal);
      if (text !== undefined) entry.description(text).enablePositionalOptions();
      for (const command of commandsOf(word, all))
        addCommand(withTerminal(parserFor(command, entry), terminal), command, action);
    }
  }
  addHelp(program, all, terminal);
  return program;
}

/** Call this last, because a command that is added later would inherit the short help. */
function addHelp(program: Parser, all: readonly Command[], terminal: Terminal): void {
  withTerminal(program.command('help [command...]'), terminal)
    .description('show the help of a command')
    .option('--all', 'list all commands')
    .action((words: readonly string[], flags: { readonly all?: boolean }) => {
      if (flags.all) terminal.out(fullHelp(all, terminal.columns));
      else words.reduce(subcommandOf, program).outputHelp();
    });
  program.configureHelp({ formatHelp: () => shortHelp });
}

function subcommandOf(parser: Parser, word: string): Parser {
  const found = parser.commands.find((each) => each.name() === word);
  return found ?? parser.error(`error: unknown command '${word}'`, { code: unknownCommand });
}

/** `entry` is the parser of the command's first word. */
function parserFor({ name }: Command, entry: Parser): Parser {
  const [, verb] = name.split(' ');
  return verb === undefined ? entry : entry.command(verb);
}

function withTerminal(parser: Parser, { out, err }: Terminal): Parser {
  return parser
    .exitOverride()
    .configureOutput({ writeOut: out, writeErr: err })
    .showHelpAfterError(`(see \`${fullName(parser)} --help\`)`);
}

function fullName(parser: Parser): string {
  return parser.parent === null ? parser.name() : `${fullName(parser.parent)} ${parser.name()}`;
}

function addCommand(parser: Parser, command: Command, action: Action): void {
  parser.description(command.text);
  for (const { name, text, optional } of command.arguments) parser.argument(optional ? `[${name}]` : `<${name}>`, text);
  let position = 0;
  const inOrder = (text: string, before?: string) =>
    `${before === undefined ? '' : `${before}\n`}${++position} ${text}`;
  const own = optionNamesOf(command.options);
  const names = hasTopics(command) ? [...byTopic(allOptions, own).values()].flat() : own;
  if (hasTopics(command)) parser.optionsGroup('General:').helpOption('-h, --help');
  const attributes = names
    .filter((name) => hasFlag(allOptions[name]))
    .map((name) => {
      const option = new Option(
        `${shortOf(name)}${flagOf(allOptions, name)} ${formOf(name)}`.trim(),
        helpOf(name, command),
      );
      // A flag such as --no-wait is an option of its own. Commander would make it the opposite of --wait.
      option.negate = false;
      const { type } = allOptions[name] as OptionEntry;
      if (type.repeats) option.argParser(type.isOrdered ? inOrder : joining(type));
      if (hasTopics(command)) option.helpGroup(`${allOptions[name].topic}:`);
      parser.addOption(option);
      return [name, option.attributeName()] as const;
    });
  parser.action(async () => {
    const parsed = parser.opts<Given>();
    const given = Object.fromEntries(attributes.map(([name, attribute]) => [name, parsed[attribute]]));
    await action(command, given, parser.args);
  });
}

/** Collects the values of a repeated flag. */
function joining({ standsAlone = () => false }: OptionEntry['type']) {
  return (text: string, before: string | undefined): string =>
    before === undefined || [before, text].some(standsAlone) ? text : `${before},${text}`;
}

function shortOf(name: OptionName): string {
  const { short }: OptionEntry = allOptions[name];
  return short === undefined ? '' : `-${short}, `;
}

function formOf(name: OptionName): string {
  const { form } = allOptions[name].type;
  return form === '' ? '' : `<${form}>`;
}

function helpOf(name: OptionName, { defaults }: Command): string {
  const fallback = defaultText(allOptions[name], defaults?.[name]);
  const variable = variableOf(allOptions, name);
  const notes = [...(fallback === '' ? [] : [`default ${fallback}`]), ...(variable ? [`env ${variable}`] : [])];
  return notes.length === 0 ? allOptions[name].text : `${allOptions[name].text} (${notes.join(', ')})`;
}
