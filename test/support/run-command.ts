/** Runs a command in this process. */
import { runProgram } from '../../src/cli/program.ts';
import { testKey } from './s3-api.ts';

type JsonLine = Readonly<Record<string, unknown>>;
export type CommandResult = {
  readonly code: number;
  readonly lines: readonly JsonLine[];
  readonly last: JsonLine;
  readonly err: string;
};

export async function runCommand(
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): Promise<CommandResult> {
  const { code, out, err } = await runWithText(args, environment, false);
  const lines = out
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as JsonLine);
  return { code, lines, last: lines.at(-1) ?? {}, err };
}

/** Works like `copyset` in dev-process.ts, and saves the start of a process. */
export function runHere(...args: readonly string[]): ReturnType<typeof runWithText> {
  return runWithText(args, { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined }, false);
}

/** Returns the output as a terminal or a pipe receives it. `readLine` answers the command's question. */
export async function runWithText(
  args: readonly string[],
  environment: Readonly<Record<string, string | undefined>> = {},
  isTerminal = true,
  readLine?: () => Promise<string>,
): Promise<{ readonly code: number; readonly out: string; readonly err: string }> {
  let [out, err] = ['', ''];
  const code = await runProgram(args, {
    out: (text) => {
      out += text;
    },
    outBytes: async (bytes) => {
      out += Buffer.from(bytes).toString();
    },
    err: (text) => {
      err += text;
    },
    outIsTerminal: isTerminal,
    errIsTerminal: isTerminal,
    readLine,
    environment: {
      AWS_ACCESS_KEY_ID: testKey.accessKeyId,
      AWS_SECRET_ACCESS_KEY: testKey.secretAccessKey,
      ...environment,
    },
  });
  return { code, out, err };
}
