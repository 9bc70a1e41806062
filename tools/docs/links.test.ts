import { existsSync, globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { root } from '../process.ts';
import { anchorsOf, linksOf, readSection, resolveLink, type Target } from './markdown.ts';
import { contentsPath, homePath, pagesOf, readContents } from './website/contents.ts';

const documents = globSync('{*.md,{bench,bin,console,deploy,docs,planner,src,test,tools}/**/*.md}', {
  cwd: root,
  exclude: ['**/node_modules'],
});

function isBroken({ path, anchor }: Target): boolean {
  if (!existsSync(root + path)) return true;
  return anchor !== '' && !(path.endsWith('.md') && anchorsOf(path).includes(anchor));
}

test.each(documents)('the links of %s lead to existing files and headings', (document) => {
  expect(linksOf(document).filter(isBroken)).toEqual([]);
});

test("each page of the operator's path points to the next one", () => {
  const steps = [...readSection(homePath, "The operator's path").matchAll(/^\d+\. \[.*?\]\((.*?)\)/gm)];
  const pages = steps.map(([, href = '']) => resolveLink(homePath, href)?.path ?? '');
  expect(pages).toHaveLength(10);
  const followers = pages.slice(0, -1).map((page) => {
    const [, href = ''] = /^\**Next:\** \[.*?\]\((.*?)\)/m.exec(readFileSync(root + page, 'utf8')) ?? [];
    return resolveLink(page, href)?.path;
  });
  expect(followers).toEqual(pages.slice(1));
});

test('the table of contents has four parts, which list every page once', () => {
  const parts = readContents();
  expect(parts.map(({ text }) => text)).toEqual(['Tutorial', 'Tasks', 'Reference', 'Design']);
  const listed = [homePath, contentsPath, ...parts.flatMap(pagesOf).map(({ path }) => path)];
  const inDocs = (path: string) => path.startsWith('docs/');
  expect(listed.filter(inDocs).sort()).toEqual(documents.filter(inDocs).sort());
});
