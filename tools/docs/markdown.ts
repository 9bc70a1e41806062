/** Reads the links and headings of the repository's Markdown files. All paths are relative to the repository. */
import assert from 'node:assert';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import Slugger from 'github-slugger';
import MarkdownIt, { type Token } from 'markdown-it';
import { root } from '../process.ts';

export type { Token };
export type Target = { readonly path: string; readonly anchor: string };

const parser = new MarkdownIt({ html: true });

export function parseDocument(path: string): Token[] {
  return parser.parse(readFileSync(root + path, 'utf8'), {});
}

/** Returns the text of the section that has this heading of the second level. */
export function readSection(path: string, heading: string): string {
  const sections = readFileSync(root + path, 'utf8').split(/^## /m);
  return sections.find((text) => text.startsWith(`${heading}\n`)) ?? assert.fail(`${path} has no section "${heading}"`);
}

/** Where a link in `document` leads. The result is undefined for a link that leaves the repository. */
export function resolveLink(document: string, href: string): Target | undefined {
  if (/^[a-z][a-z\d]*:/.test(href)) return undefined;
  const [file = '', anchor = ''] = decodeURI(href).split('#');
  return { path: file === '' ? document : join(dirname(document), file).replace(/\/$/, ''), anchor };
}

/** The targets of a document's links and images. */
export function linksOf(document: string): Target[] {
  return parseDocument(document)
    .flatMap((block) => block.children ?? [])
    .flatMap((token) => token.attrGet('href') ?? token.attrGet('src') ?? [])
    .flatMap((href) => resolveLink(document, String(href)) ?? []);
}

/** The anchors of a document's headings, as GitHub and most editors spell them. */
export function anchorsOf(document: string): string[] {
  const slugger = new Slugger();
  return parseDocument(document)
    .filter((_, at, tokens) => tokens[at - 1]?.type === 'heading_open')
    .map((heading) => slugger.slug(textOf(heading.children ?? [])));
}

export function textOf(tokens: readonly Token[]): string {
  return tokens.map((token) => token.content).join('');
}
