import { globSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect, test } from 'vitest';
import { chooseAction } from './bench.ts';
import { root } from './process.ts';

test('every benchmark is listed, has help and gets its arguments, and other names are errors', () => {
  const names = globSync('*/main.ts', { cwd: `${root}bench` }).map(dirname);
  const lines = names.toSorted().map((name) => `  ${name} .+`);
  expect(chooseAction([])).toEqual({ print: expect.stringMatching(new RegExp(`\n\n${lines.join('\n')}$`)) });
  for (const name of names) {
    const command = new RegExp(`npm\\srun\\sbench\\s--\\s${name}`);
    expect(chooseAction([name, '--help'])).toEqual({ print: expect.stringMatching(command) });
    expect(chooseAction([name, '--only', 'a b'])).toEqual({ run: [`${root}bench/${name}/main.ts`, '--only', 'a b'] });
  }
  expect(chooseAction(['frob'])).toEqual({ error: expect.stringContaining('unknown benchmark "frob"') });
});
