/** The streams to which a command writes its output. Tests pass their own implementation. */
import { isatty } from 'node:tty';
import { CopysetError } from '../../base/errors.ts';

export type Terminal = {
  /** Writes results. */
  readonly out: (text: string) => void;
  /**
   * Writes binary results. Resolves when more can be written, and rejects with `closed` if the reader closed the pipe.
   */
  readonly outBytes: (bytes: Uint8Array) => Promise<void>;
  /** Writes progress, problems and logs. */
  readonly err: (text: string) => void;
  readonly outIsTerminal: boolean;
  readonly errIsTerminal: boolean;
  /** The width of the terminal, or undefined if the output is not a terminal. */
  readonly columns?: number | undefined;
  /** Reads one line from the user. It is undefined unless the input and both outputs are terminals. */
  readonly readLine?: (() => Promise<string>) | undefined;
  readonly environment: Readonly<Record<string, string | undefined>>;
};

function writeBytes(bytes: Uint8Array): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  process.stdout.write(bytes, (cause) => {
    if (cause) reject(new CopysetError('closed', 'the reader closed the output', { cause }));
    else resolve();
  });
  return promise;
}

/** The end of the input counts as an empty line. */
async function readLine(): Promise<string> {
  const { createInterface } = await import('node:readline');
  using lines = createInterface({ input: process.stdin });
  for await (const line of lines) return line;
  return '';
}

export const processTerminal: Terminal = {
  out: (text) => void process.stdout.write(text),
  outBytes: writeBytes,
  err: (text) => void process.stderr.write(text),
  outIsTerminal: process.stdout.isTTY === true,
  errIsTerminal: process.stderr.isTTY === true,
  columns: process.stdout.columns || undefined, // Some terminals report a width of 0.
  readLine: [0, 1, 2].every(isatty) ? readLine : undefined,
  environment: process.env,
};
