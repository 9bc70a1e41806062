import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { root } from '../process.ts';
import { generatedParts, insertPart } from './main.ts';

test.each(generatedParts)('$path has the current part "$name" (to update it: npm run docs)', async (part) => {
  const text = await readFile(root + part.path, 'utf8');
  expect(insertPart(text, part, await part.print())).toBe(text);
});

test('a document without the markers of a part is an error', () => {
  const part = { path: 'x.md', name: 'y', print: () => '' };
  expect(() => insertPart('', part, '')).toThrow('x.md has no markers for "y"');
});

test('each "cannot" in SECURITY.md links to a test that exists', async () => {
  const text = await readFile(`${root}SECURITY.md`, 'utf8');
  const links = new Map(text.matchAll(/^\[(.+)\]: (\S+) "(.+)"$/gm).map(([, name, ...target]) => [name, target]));
  const guarantees = [...text.matchAll(/^\| \*\*.* \| (.*) \|$/gm)].flatMap(([, cell = '']) => cell.split('; '));
  expect(guarantees).toHaveLength(links.size);
  for (const guarantee of guarantees) {
    const [path = '', title = ''] = links.get(/\[(.+)\]/.exec(guarantee)?.[1]) ?? [];
    expect(path, guarantee).toMatch(/\.test\.ts$/);
    expect((await readFile(root + path, 'utf8')).includes(title), `${path} has the test "${title}"`).toBe(true);
  }
});
