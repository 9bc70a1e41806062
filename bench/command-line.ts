/** Command-line options that all benchmarks have. */

import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';

const wrongUse = 2;

export const commonOptions = {
  quick: { type: 'boolean', default: false },
  json: { type: 'boolean', default: false },
  write: { type: 'boolean', default: false },
  repeats: { type: 'string' },
  seconds: { type: 'string' },
  dir: { type: 'string', default: tmpdir() },
} as const;

export type CommonOptions = {
  /** Does all the work, but too briefly for precise results. */
  readonly quick: boolean;
  readonly json: boolean;
  /** Also replaces this benchmark's section of docs/benchmarks.md. */
  readonly write: boolean;
  readonly repeats: number;
  readonly cellMs: number;
  readonly dir: string;
};

type Given = {
  readonly quick: boolean;
  readonly json: boolean;
  readonly write: boolean;
  readonly repeats?: string | undefined;
  readonly seconds?: string | undefined;
  readonly dir: string;
};

type Defaults = { readonly repeats: number; readonly seconds: number; readonly quickSeconds: number };

/** Throws if an option is invalid or the benchmark cannot run on this machine. */
export function readCommon(given: Given, defaults: Defaults): CommonOptions {
  const { quick, json, write, dir } = given;
  const repeats = wholeNumber('--repeats', Number(given.repeats ?? (quick ? 1 : defaults.repeats)));
  const seconds = Number(given.seconds ?? (quick ? defaults.quickSeconds : defaults.seconds));
  if (!(seconds > 0 && seconds <= 3600)) throw new Error('--seconds must be a number above 0, at most 3600');
  checkPlace(dir);
  return { quick, json, write, repeats, cellMs: seconds * 1000, dir };
}

export function wholeNumber(flag: string, value: number): number {
  if (Number.isInteger(value) && value >= 1) return value;
  throw new Error(`${flag} must be a positive integer`);
}

function checkPlace(dir: string): void {
  if (!existsSync(dir)) throw new Error(`--dir ${dir} does not exist`);
  if (process.platform !== 'linux') throw new Error('benchmarks need Linux, because they read /proc');
}

/** Returns the parsed command line, or prints the error and exits. */
export function optionsOrExit<T>(read: (args: readonly string[]) => T): T {
  try {
    return read(process.argv.slice(2));
  } catch (error) {
    console.error(`bench: ${(error as Error).message}`);
    return process.exit(wrongUse);
  }
}
