import { globSync } from 'node:fs';
import { expect, test } from 'vitest';
import { commands } from '../../src/cli/all-commands.ts';
import { root } from '../process.ts';
import { parseDocument } from './markdown.ts';

/** A command counts even if it asks only with some options. */
function mayAsk(line: string): boolean {
  if (/ --(yes|json|dry-run|other-site-is-gone)\b/.test(line)) return false;
  return commands.some(({ name, question }) => question !== undefined && `${line} `.includes(`copyset ${name} `));
}

test('no block of a guide continues after a question, which would take the next pasted line for its answer', () => {
  const lines = globSync('docs/operating/*.md', { cwd: root })
    .flatMap(parseDocument)
    .filter(({ type }) => type === 'code_block' || type === 'fence')
    .flatMap(({ content }) => content.trimEnd().split('\n').slice(0, -1));
  const askOnlyWithFlag = /copyset (sync|import|export|undo|unreplicated)\b(?!.* --(delete|forget|force))/;
  expect(lines.filter((line) => mayAsk(line) && !askOnlyWithFlag.test(line))).toEqual([]);
});
