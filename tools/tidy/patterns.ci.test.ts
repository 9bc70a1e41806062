import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { slowPatterns } from './patterns.ts';
import { parseSource } from './source.ts';

const lines = [
  '/^a+b$/;',
  String.raw`/^\w+:[ \t]*(.*?)[ \t]*$/;`,
  '/a+(?=b)/;',
  'new RegExp(text);',
  '// Harmless pattern: Its input is short.',
  '/a+$/;',
  '// Harmless pattern: It was slow once.',
  '/^a+$/;',
];

test('slow and computed patterns need an excuse, and an excuse needs such a pattern', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-patterns-'));
  const sources = ['src/base/x.ts', 'src/base/x.test.ts'].map((path) => parseSource(path, lines.join('\n')));
  const check = () => slowPatterns(sources, join(folder.path, 'verdicts.json'));
  const violations = await check();
  expect(violations.map(({ line, message }) => [line, message])).toEqual([
    [2, expect.stringContaining('3rd degree')],
    [3, expect.stringContaining('2nd degree')],
    [4, expect.stringContaining('computed')],
    [7, expect.stringContaining('remove it')],
  ]);
  expect(await check(), 'with the kept verdicts').toEqual(violations);
});
