/** The card of a model or data set: its license, task and base model, and its rendered README.md. */
import { Anchor, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { createElement, type ReactNode } from 'react';
import { Link } from 'wouter';
import { printLine } from '../../../src/clients/terminal/print.ts';
import { parseDetails } from '../../../src/contracts/hub/details.ts';
import { fileKey } from '../../../src/contracts/hub/documents.ts';
import { revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { urlOf } from '../../api/s3.ts';
import { Facts } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Section } from '../../ui/page.tsx';
import { hrefOf } from '../objects/address.ts';
import type { CardElement, CardFiles, ParsedCard } from './card-parser.ts';
import { type Revision, readBeginning } from './data.ts';

const maxBytes = 2 ** 18;
const maxParseMs = 5000;
/** The browser lays a table out as a grid, and nothing can interrupt that. */
const tableLimits = { cellsInRow: 100, spanningCells: 100, span: 20 };

async function loadCard(revision: Revision, signal: AbortSignal) {
  const read = (path: string) => readBeginning(revision, path, maxBytes, signal);
  const [readme, config] = await Promise.all([read('README.md'), read('config.json')]);
  const card = await parse({ readme: readme ?? '', config: config ?? '' });
  return { card, isRead: readme !== undefined };
}

/** Returns undefined if the parser fails or takes too long. */
async function parse(files: CardFiles): Promise<ParsedCard | undefined> {
  const worker = new Worker(new URL('./card-parser.ts', import.meta.url), { type: 'module' });
  const { promise, resolve } = Promise.withResolvers<ParsedCard | undefined>();
  worker.addEventListener('error', (event) => {
    event.preventDefault();
    resolve(undefined);
  });
  worker.addEventListener('message', ({ data }: MessageEvent<ParsedCard | undefined>) => {
    if (data) return resolve(data);
    worker.postMessage(files, []);
    setTimeout(() => resolve(undefined), maxParseMs);
  });
  return await promise.finally(() => worker.terminate());
}

/** `details` is undefined while the files that have them are read. */
export function useCard(revision: Revision) {
  const { bucket, repository, commit } = revision;
  const prefix = revisionPrefix(repository, commit.id);
  const query = useQuery({
    queryKey: ['card', bucket, prefix],
    queryFn: ({ signal }) => loadCard(revision, signal),
    // A commit never changes, but a mirror may fetch its card later.
    staleTime: ({ state }) => (state.data?.isRead ? Number.POSITIVE_INFINITY : 0),
    structuralSharing: false,
  });
  const own = query.isPending ? undefined : (query.data?.card?.details ?? {});
  return { query, details: commit.details === undefined ? own : parseDetails(commit.details) };
}

export function Card(revision: Revision) {
  const { repository, commit } = revision;
  const { query, details = {} } = useCard(revision);
  const readme = commit.files.find(({ path }) => path === 'README.md');
  const card = query.data?.card;
  const facts = factsOf(details);
  const hasFacts = Object.values(facts).some((value) => value !== undefined);
  if (readme === undefined && !hasFacts) return null;
  const note = (text: string) => <Text c="dimmed">{text} Look for README.md among the files.</Text>;
  const body = ({ isRead }: { readonly isRead: boolean }) => {
    if (!isRead) return <Text c="dimmed">README.md is not in this bucket yet, or you may not read it.</Text>;
    if (card === undefined) return note('This card could not be rendered.');
    return (
      <>
        <Body root={card.root} revision={revision} />
        {(card.isCut || (readme?.size ?? 0) > maxBytes) && note('This is only the beginning of the card.')}
      </>
    );
  };
  return (
    <Section title={repository.type === 'models' ? 'Model card' : 'Card'}>
      {hasFacts && <Facts facts={facts} />}
      {readme && <Loaded query={query}>{body}</Loaded>}
    </Section>
  );
}

function factsOf({ pipeline_tag, cardData }: ParsedCard['details']) {
  const card: Readonly<Record<string, unknown>> = { ...(cardData as object | undefined) };
  const textOf = (value: unknown) => {
    const texts = [value].flat().filter((each) => typeof each === 'string');
    return printLine(texts.join(', ').slice(0, 500)) || undefined;
  };
  return {
    License: (card.license === 'other' ? textOf(card.license_name) : undefined) ?? textOf(card.license),
    Task: textOf(pipeline_tag ?? card.task_categories),
    'Base model': textOf(card.base_model),
  };
}

function Body({ root, revision }: { readonly root: CardElement; readonly revision: Revision }) {
  const { bucket, repository, commit } = revision;
  const files = new Map(commit.files.map((file) => [file.path, file]));
  /** The key of the file to which a relative address refers, if the commit has that file. */
  const keyOf = (address = '') => {
    const path = decoded(address.replace(/^\.\//, '').split(/[?#]/, 1)[0] ?? '');
    const file = files.get(path);
    return file && fileKey(repository, commit, file);
  };
  let spansLeft = tableLimits.spanningCells;
  const render = (node: CardElement | string, at: number): ReactNode => {
    // Shaping a letter with thousands of accents takes a browser minutes.
    if (typeof node === 'string') return node.replaceAll(/\p{M}+/gu, (marks) => marks.slice(0, 16));
    const { tag, attributes } = node;
    if (tag === 'br' || tag === 'hr') return createElement(tag, { key: at });
    if (tag === 'img') {
      const key = keyOf(attributes.src);
      if (key === undefined || !/\.(?:png|jpe?g|gif|webp)$/i.test(key))
        return (
          <span key={at} className="model-card-image" title="Only pictures of this revision are loaded.">
            Image{attributes.alt ? `: ${attributes.alt}` : ''}
          </span>
        );
      return <img key={at} src={urlOf({ bucket, key })} alt={attributes.alt || 'Image'} loading="lazy" />;
    }
    const children = withoutSurplusCells(node.children).map(render);
    if (tag === 'a') {
      const key = keyOf(attributes.href);
      const href = key === undefined ? undefined : hrefOf(bucket, { key });
      return (
        <CardLink key={at} own={href} address={attributes.href ?? ''}>
          {children}
        </CardLink>
      );
    }
    // The page and the section have the first two levels of headings. The keyboard must reach what can scroll.
    const name = /^h\d$/.test(tag) ? `h${Math.min(6, Number(tag[1]) + 2)}` : tag;
    const scrolls = tag === 'pre' || tag === 'table' || node === root;
    const span = (text?: string) =>
      isCell(node) && Number(text) > 1 && spansLeft-- > 0 ? Math.min(Number(text), tableLimits.span) : undefined;
    const spans = { colSpan: span(attributes.colspan), rowSpan: span(attributes.rowspan) };
    const start = (tag === 'ol' && Number(attributes.start)) || undefined;
    return createElement(name, { key: at, start, ...spans, ...(scrolls && { tabIndex: 0 }) }, children);
  };
  return <div className="model-card">{render(root, 0)}</div>;
}

function isCell(node: CardElement | string): boolean {
  return typeof node !== 'string' && (node.tag === 'td' || node.tag === 'th');
}

function withoutSurplusCells(children: CardElement['children']): CardElement['children'] {
  let cells = 0;
  return children.filter((child) => !isCell(child) || ++cells <= tableLimits.cellsInRow);
}

type LinkProps = { readonly own: string | undefined; readonly address: string; readonly children: ReactNode };

/** `own` is the page of a file of this revision. A link that is neither that nor a web address is only text. */
function CardLink({ own, address, children }: LinkProps) {
  if (own !== undefined)
    return (
      <Anchor component={Link} href={own} underline="always" inherit>
        {children}
      </Anchor>
    );
  if (!/^https?:\/\//i.test(address)) return children;
  return (
    <Anchor href={address} target="_blank" rel="noopener noreferrer nofollow" underline="always" inherit>
      {children}
    </Anchor>
  );
}

function decoded(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}
