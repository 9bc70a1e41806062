/** Reads the examples of docs/operating/back-up.md, and runs them in a shell. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { output } from '../../api/s3/stock-clients/support/presence.ts';

const root = join(import.meta.dirname, '../../..');
const page = await readFile(join(root, 'docs/operating/back-up.md'), 'utf8');

/** Returns the first example with this text. An example is a block of code, or an indented line. */
export function exampleWith(text: string): string {
  const examples = [...page.matchAll(/^```\w+\n(.*?)^```$|^ {4}(\S[^\n]*)$/gms)].map(
    ([, block, line]) => block ?? line,
  );
  return examples.find((example) => example?.includes(text)) ?? expect.unreachable(`The guide lacks ${text}.`);
}

/** Returns a shell that has `copyset`, and works in the folder. The folder also stands for /etc, /mnt and /var. */
export async function shellIn(folder: string, { PATH = process.env.PATH, ...variables }: NodeJS.ProcessEnv = {}) {
  await mkdir(join(folder, 'bin'));
  const program = `#!/bin/sh\nexec '${process.execPath}' '${root}/bin/copyset.mjs' "$@"\n`;
  await writeFile(join(folder, 'bin/copyset'), program, { mode: 0o755 });
  const environment = { HOME: folder, PATH: `${folder}/bin:${PATH}`, ...variables };
  return (script: string, more: NodeJS.ProcessEnv = {}) => {
    const local = script.replaceAll(/(?<=[ =])\/(etc|mnt|var)\//g, `${folder}/$1/`);
    return output('bash', ['-euo', 'pipefail', '-c', `cd\n${local}`], { ...more, ...environment });
  };
}
