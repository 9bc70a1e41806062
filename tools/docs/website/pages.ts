/**
 * Collects the input of VitePress: everything that links lead to, beginning at the home page. Source files and
 * folders become pages, too, because the website must work without the repository.
 */
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from '../../process.ts';
import { linksOf } from '../markdown.ts';
import { homePath } from './contents.ts';

export const pagesFolder = `${root}docs-website/pages`;
export const htmlFolder = `${root}docs-website/html`;

/** The name of the page that shows a file or folder of the repository. */
export function pageOf(path: string): string {
  const shown = preferReadme(path);
  if (shown === homePath) return 'index.md';
  // VitePress skips names that begin with a dot.
  return shown.endsWith('.md') ? shown : `source/${shown}.md`.replaceAll('/.', '/_');
}

function preferReadme(path: string): string {
  const readme = join(path, 'README.md');
  return existsSync(root + readme) ? readme : path;
}

/** Returns the files and folders of the repository that the website shows. */
export function shownPaths(): string[] {
  // The loop also visits the paths that it adds to the set.
  const paths = new Set([homePath]);
  for (const path of paths) {
    if (!path.endsWith('.md')) continue;
    for (const target of linksOf(path)) {
      if (!existsSync(root + target.path)) throw new Error(`${path} links to ${target.path}, which does not exist`);
      paths.add(preferReadme(target.path));
    }
  }
  return [...paths];
}

export function collectPages(): void {
  rmSync(pagesFolder, { recursive: true, force: true });
  for (const path of shownPaths()) {
    if (path.endsWith('.md')) {
      cpSync(root + path, join(pagesFolder, pageOf(path)));
    } else if (/\.(png|svg)$/.test(path)) {
      cpSync(root + path, join(pagesFolder, path));
      writeSourcePage(path, `![${path}](/${path})`);
    } else if (statSync(root + path).isDirectory()) {
      writeSourcePage(
        path,
        `This folder of the repository contains:\n\n${codeBlock(readdirSync(root + path).join('\n'))}`,
      );
    } else {
      writeSourcePage(path, codeBlock(readFileSync(root + path, 'utf8')));
    }
  }
}

/** The Markdown fence is longer than any fence that a source file quotes. */
function codeBlock(text: string): string {
  const marker = '`'.repeat(8);
  return `${marker}text\n${text.trimEnd()}\n${marker}`;
}

function writeSourcePage(path: string, body: string): void {
  const file = join(pagesFolder, pageOf(path));
  const settings = 'search: false\naside: false\nprev: false\nnext: false\npageClass: source';
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `---\n${settings}\n---\n\n# ${path}\n\n${body}\n`);
}
