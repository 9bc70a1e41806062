/** Reads the examples of docs/ml-teams.md. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { assert, present } from '../../../src/base/assert.ts';

const guide = await readFile(join(import.meta.dirname, '../../../docs/ml-teams.md'), 'utf8');

export const examples = [...guide.matchAll(/^```(sh|python)\n(.*?)^```$/gms)].map(([, language, code = '']) => ({
  language,
  code,
}));

/** Returns the first example that contains the text. */
export function exampleWith(text: string): string {
  return present(examples.find(({ code }) => code.includes(text))?.code, `an example with ${text}`);
}

/** Replaces a part of an example, and fails if the guide no longer has that part. */
export function edited(code: string, from: string, to: string): string {
  assert(code.includes(from), `the example contains ${from}`);
  return code.replace(from, to);
}
