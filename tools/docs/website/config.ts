/** The settings of VitePress. See docs/design/project.md. */
import { renderMermaidSVG } from 'beautiful-mermaid';
import { slug } from 'github-slugger';
import { type DefaultTheme, defineConfig, type MarkdownRenderer } from 'vitepress';
import { resolveLink, textOf } from '../markdown.ts';
import { contentsPath, type Entry, homePath, readContents } from './contents.ts';
import { htmlFolder, pageOf, pagesFolder } from './pages.ts';

const parts = readContents();

export const config = defineConfig({
  title: 'Copyset',
  description: 'The documentation of Copyset, a replicated object store',
  srcDir: pagesFolder,
  outDir: htmlFolder,
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  ignoreDeadLinks: 'localhostLinks',
  // The search index is one large file, which browsers load only for a search.
  vite: { build: { chunkSizeWarningLimit: 2000, license: { fileName: 'licenses.md' } } },
  markdown: {
    anchor: { slugify: (heading) => slug(heading) },
    // In plain Markdown, braces are text.
    attrs: false,
    languageAlias: { haproxy: 'ini' },
    config(markdown) {
      linkToPages(markdown);
      fenceIndentedCode(markdown);
      drawDiagrams(markdown);
      labelCells(markdown);
    },
  },
  transformPageData({ relativePath, frontmatter }) {
    if (relativePath.startsWith('docs/reference/')) frontmatter.pageClass = 'reference';
  },
  themeConfig: {
    nav: parts.map(({ text }) => ({ text, link: `/${pageOf(contentsPath)}#${slug(text)}` })),
    sidebar: parts.map(({ text, items }) => ({ text, items: items.map(sidebarItem) })),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        miniSearch: {
          // Guides come before formats and designs that use the same words.
          searchOptions: { boostDocument: (id: string) => (id.startsWith('/docs/operating/') ? 2 : 1) },
        },
      },
    },
  },
});

function sidebarItem(entry: Entry): DefaultTheme.SidebarItem {
  if ('items' in entry) return { text: entry.text, collapsed: true, items: entry.items.map(sidebarItem) };
  return { text: entry.text, link: `/${pageOf(entry.path)}` };
}

function linkToPages(markdown: MarkdownRenderer): void {
  markdown.core.ruler.after('inline', 'link-to-pages', ({ tokens, env }) => {
    const page = String(env.relativePath);
    const document = page === pageOf(homePath) ? homePath : page;
    for (const token of tokens.flatMap((block) => block.children ?? [])) {
      const href = token.attrGet('href');
      const target = href === null ? undefined : resolveLink(document, String(href));
      if (target !== undefined) token.attrSet('href', `/${pageOf(target.path)}${target.anchor && `#${target.anchor}`}`);
    }
  });
}

/** VitePress gives a frame, a scroll bar and a copy button only to fenced code. */
function fenceIndentedCode(markdown: MarkdownRenderer): void {
  markdown.core.ruler.after('block', 'fence-indented-code', ({ tokens }) => {
    for (const token of tokens) {
      if (token.type === 'code_block') token.type = 'fence';
    }
  });
}

function drawDiagrams(markdown: MarkdownRenderer): void {
  markdown.core.ruler.after('block', 'draw-diagrams', ({ tokens }) => {
    for (const token of tokens.filter(({ type, info }) => type === 'fence' && info === 'mermaid')) {
      // The library's style sheet would load a font from the internet.
      const svg = renderMermaidSVG(token.content, { padding: 16, muted: '#444', border: '#999' }).replace(
        /@import url\(.*\);/g,
        '',
      );
      const source = `data:image/svg+xml;base64,${Buffer.from(svg).toString('base64')}`;
      token.type = 'html_block';
      token.content = `<div class="diagram"><img alt="Diagram" src="${source}"></div>\n`;
    }
  });
}

/** Gives each cell the title of its column, so that the style sheet can show a wide table as a list. */
function labelCells(markdown: MarkdownRenderer): void {
  markdown.core.ruler.after('inline', 'label-cells', ({ tokens }) => {
    const titles: string[] = [];
    let column = 0;
    for (const [at, token] of tokens.entries()) {
      if (token.type === 'tr_open') column = 0;
      if (token.type === 'th_open') titles[column++] = textOf(tokens[at + 1]?.children ?? []);
      if (token.type === 'td_open') token.attrSet('data-label', titles[column++] ?? '');
    }
  });
}
