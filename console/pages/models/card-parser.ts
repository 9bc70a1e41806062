/**
 * Turns a stranger's README.md into a tree that has only harmless elements. This runs in a worker, so that the page can
 * give up on a text that is made to be slow. No HTML of the card ever reaches the browser's own parser.
 */
import { Parser } from 'htmlparser2';
import MarkdownIt from 'markdown-it';
import { detailsOfFiles, splitCard } from '../../../src/contracts/hub/card.ts';
import type { Details } from '../../../src/contracts/hub/details.ts';

export type CardElement = {
  readonly tag: string;
  /** They are untrusted. The page picks the few that it checks. */
  readonly attributes: Readonly<Record<string, string>>;
  readonly children: (CardElement | string)[];
};
export type CardFiles = { readonly readme: string; readonly config: string };
export type ParsedCard = { readonly details: Details; readonly root: CardElement; readonly isCut: boolean };

const maxNodes = 20_000;
const maxDepth = 32;
/** Markdown fills in the missing cells of a table, so a short text can have very many tokens. */
const maxTokens = 5 * maxNodes;

/** Any other element is replaced with its content. */
const kept = new Set(
  `a b blockquote br code dd del details div dl dt em h1 h2 h3 h4 h5 h6 hr i img kbd li ol p pre s strong sub summary
   sup table tbody td tfoot th thead tr ul`.split(/\s+/),
);
/** The content of these elements is not meant to be read. */
const dropped = new Set(['script', 'style', 'template', 'title', 'svg', 'iframe', 'object', 'textarea', 'select']);

const markdown = new MarkdownIt({ html: true, linkify: true });
markdown.linkify.set({ fuzzyLink: false, fuzzyEmail: false });
markdown.block.ruler.before('table', 'limit', (state, _line, endLine) => {
  if (state.tokens.length < maxTokens) return false;
  state.line = endLine;
  return true;
});

function treeOf(html: string): Omit<ParsedCard, 'details'> {
  const root: CardElement = { tag: 'div', attributes: {}, children: [] };
  // For each open element, this has the one that gets its content.
  const open: (CardElement | undefined)[] = [root];
  let nodes = 0;
  const add = (node: CardElement | string) => {
    if (++nodes > maxNodes) parser.pause();
    else open.at(-1)?.children.push(node);
  };
  const parser = new Parser({
    onopentag(tag, attributes) {
      const element = { tag, attributes, children: [] };
      const isKept = kept.has(tag) && open.length <= maxDepth;
      add(isKept ? element : '');
      open.push(dropped.has(tag) ? undefined : isKept ? element : open.at(-1));
    },
    ontext: add,
    onclosetag: () => void open.pop(),
  });
  parser.end(html);
  return { root, isCut: nodes > maxNodes };
}

addEventListener('message', ({ data: { readme, config } }: MessageEvent<CardFiles>) => {
  const tree = treeOf(markdown.render(splitCard(readme).body));
  postMessage({ details: detailsOfFiles(readme, config), ...tree } satisfies ParsedCard);
});
// The time limit starts with this message, so a slow download of the worker does not count.
postMessage(undefined);
