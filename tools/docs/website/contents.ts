/** Reads the table of contents from docs/contents.md, so that the plain files and the website share one list. */
import { parseDocument, resolveLink, type Token, textOf } from '../markdown.ts';

export const homePath = 'docs/README.md';
export const contentsPath = 'docs/contents.md';

export type Page = { readonly text: string; readonly path: string };
export type Section = { readonly text: string; readonly items: Entry[] };
export type Entry = Page | Section;

/** Headings of the second level are parts, and those of the third level are their sections. */
export function readContents(): Section[] {
  const parts: Section[] = [];
  let section: Section | undefined;
  const tokens = parseDocument(contentsPath);
  for (const [at, { type, tag }] of tokens.entries()) {
    if (type === 'heading_open' && tag !== 'h1') {
      section = { text: textOf(tokens[at + 1]?.children ?? []), items: [] };
      if (tag === 'h2') parts.push(section);
      else parts.at(-1)?.items.push(section);
    }
    if (type === 'list_item_open') section?.items.push(readPage(tokens[at + 2]?.children ?? []));
  }
  return parts;
}

function readPage(item: readonly Token[]): Page {
  const href = item[0]?.attrGet('href');
  const target = href ? resolveLink(contentsPath, String(href)) : undefined;
  if (target === undefined) throw new Error(`${contentsPath}: begin "${textOf(item)}" with a link to its page`);
  const linkEnd = item.findIndex(({ type }) => type === 'link_close');
  return { text: textOf(item.slice(0, linkEnd)), path: target.path };
}

export function pagesOf(entry: Entry): Page[] {
  return 'items' in entry ? entry.items.flatMap(pagesOf) : [entry];
}
