/** The definition of a command. The help text and the command reference are generated from it. */

import type { Values } from '../../base/config/option.ts';
import type { Origins } from '../../base/config/resolve.ts';
import type { AdminService } from '../../contracts/admin/contract.ts';
import type { S3Credentials } from '../s3/client.ts';
import type { CommandName } from './headings.ts';
import type { commonOptions } from './options.ts';
import type { Output } from './print.ts';
import type { Terminal } from './terminal.ts';

/**
 * The exit codes, which scripts can rely on. `notMet` means that the store cannot do the work now, or that a check
 * found a problem. Only `cache get` and `checkpoint latest` return `noValue`. `lock` passes on the exit code of its
 * command.
 */
export const exitCodes = { ok: 0, failed: 1, badInput: 2, notMet: 3, noValue: 4 } as const;
export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

export type CommandContext = {
  /** Whether `atStake` yielded this value when the user answered. Undefined if nothing was asked. */
  readonly isConfirmed?: ((value: unknown) => boolean) | undefined;
  readonly terminal: Terminal;
  readonly output: Output;
  /** The URLs with which the user has named a server on the network. Empty if the data directory names the store. */
  readonly adminUrls: readonly string[];
  /**
   * Connects to the server at `adminUrls`, or else to the running server of the data directory. If there
   * are `adminUrls`, `urls` replaces them.
   */
  readonly connect: (directory: string, urls?: readonly string[]) => AdminService;
  /** Reads the root key from the server's configuration file. Returns undefined if there is no such file or key. */
  readonly configuredKey: () => Promise<S3Credentials | undefined>;
  /**
   * For a command that `previews`: shows the preview and asks the command's question. Returns true for "yes", and false
   * if nothing is asked, as in a script. Any other answer ends the command.
   */
  readonly confirm: (preview?: string) => Promise<boolean>;
};

export type CallOf<Table, Name extends keyof Table> = {
  readonly args: readonly string[];
  readonly options: Values<Table, Name>;
  readonly origins: Origins<Name>;
};

type CommonTable = typeof commonOptions;

/** A call, for code that needs only the options that several kinds of commands have. */
export type CommonCall<Name extends keyof CommonTable = keyof CommonTable> = CallOf<CommonTable, Name>;

type Definition<Name, Call, Defaults> = {
  /** The words that select the command, such as `volume drain`. */
  readonly name: CommandName;
  readonly text: string;
  readonly arguments: readonly { readonly name: string; readonly text: string; readonly optional?: boolean }[];
  readonly options: readonly Name[];
  /** For a command that runs a server: the options that its configuration file (`--config`) can set. */
  readonly inFile?: readonly Name[];
  /**
   * For a command that runs no server: the options, besides `dir`, that it reads from a server's configuration file.
   */
  readonly fromServerFile?: readonly Name[];
  /** Default values that override those in the option table. */
  readonly defaults?: Defaults;
  /** For a command that deletes: what it asks on a terminal, or false if this call needs no question. */
  question?(this: void, call: Call): string | false;
  /** Whether this call first finds out what would be lost, and then asks through `confirm`. Others ask at the start. */
  previews?(this: void, call: Call): boolean;
  /** Yields what the call may delete. If that changes while the question is open, the command ends without a change. */
  atStake?(this: void, call: Call, context: CommandContext): AsyncIterable<unknown>;
  /** Whether the command deletes long after the answer, and therefore needs `isConfirmed`. */
  readonly deletesLate?: boolean;
  run(call: Call, context: CommandContext): Promise<ExitCode>;
};

/** A command as the program sees it, whatever table it was typed against. */
export type Command = Definition<string, CommonCall, Readonly<Record<string, unknown>>>;

/**
 * Returns `defineCommand` for a table of options. It infers the option names, so that the values have precise types. A
 * command with `--dir` also gets `--config`, and `--admin-url` unless it is configured like a server. A command with a
 * question gets `--yes`.
 */
export function commandDefiner<Table extends CommonTable>() {
  return <const Name extends keyof Table & string>(
    command: Definition<Name, CallOf<Table, Name>, Partial<Values<Table>>>,
  ): Command => {
    const names: string[] = [...command.options];
    if (command.question !== undefined && !names.includes('yes')) names.unshift('yes');
    const implied = command.inFile === undefined ? ['config', 'adminUrl'] : ['config'];
    const missing = implied.filter((name) => !names.includes(name));
    return { ...command, options: names.flatMap((name) => (name === 'dir' ? [name, ...missing] : name)) } as Command;
  };
}

/** Returns the commands whose names begin with this word. */
export function commandsOf(word: string, all: readonly Command[]): readonly Command[] {
  return all.filter(({ name }) => name.split(' ')[0] === word);
}

/** Whether the options of a command are listed by topic. Only those that configure a server have enough for that. */
export function hasTopics({ inFile }: Command): boolean {
  return inFile !== undefined;
}
