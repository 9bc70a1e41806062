/**
 * A message begins with a text from the program, and often goes on with names from a user. No pattern can tell the two
 * apart, but the files of the program can: they are public, so a report may repeat whatever they contain.
 */
import { glob, readFile } from 'node:fs/promises';
import { join, sep } from 'node:path';

/** Each of these finds the fixed beginning of the strings with one kind of quotes. */
const quoted = [/(?<=')[^'\\\n]+/g, /(?<=")[^"\\\n]+/g, /(?<=`)[^`$\\\n]+/g];
const maxTextLength = 200;

export class ProgramText {
  readonly #phrases = new Set<string>();
  readonly #files = new Set<string>();

  /** Reads the sources in a clone, and the compiled files in a package. */
  static async read(): Promise<ProgramText> {
    const program = new ProgramText();
    const cwd = join(import.meta.dirname, '../../../../..');
    for await (const path of glob('src/**/*.{ts,js}', { cwd })) {
      if (/\.(test|d)\.ts$/.test(path)) continue;
      program.#files.add(path.replaceAll(sep, '/'));
      const code = await readFile(join(cwd, path), 'utf8');
      // A single word could also be the name of an object.
      for (const text of quoted.flatMap((pattern) => code.match(pattern) ?? []))
        if (/^\w\S* \w/.test(text)) program.#phrases.add(text);
    }
    return program;
  }

  /** Returns the longest phrase of the program with which the message begins. An ellipsis stands for the rest. */
  beginningOf(message: unknown): string | undefined {
    if (typeof message !== 'string') return undefined;
    for (let length = Math.min(message.length, maxTextLength); length > 0; length--) {
      const phrase = message.slice(0, length);
      if (this.#phrases.has(phrase)) return length === message.length ? phrase : `${phrase}…`;
    }
    return '…';
  }

  /** Returns the places of a stack trace that are in files of the program, as `src/FILE:LINE`. */
  placesIn(stack: unknown): string[] {
    if (typeof stack !== 'string') return [];
    // Harmless pattern: Its input is a stack trace from the server's log, and only the command waits.
    return [...stack.matchAll(/^ {4}at .*\/(src\/[\w./-]+):(\d{1,4}):\d+\)?(?: \{)?$/gm)]
      .filter(([, file = '']) => this.#files.has(file))
      .map(([, file, line]) => `${file}:${line}`);
  }
}
