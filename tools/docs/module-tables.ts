/** The tables of folders and modules and the lists of public files, for ARCHITECTURE.md and the READMEs in src/. */
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { directoryOf, introductionOf, readInterface } from '../interfaces.ts';
import { folderOf, folders, modules } from '../layers.ts';
import { root } from '../process.ts';
import { markdownTable } from './table.ts';

export function printFolders(): string {
  const rows = Object.entries(folders).map(([folder, purpose]) => [
    `[\`${folder}/\`](src/${folder}/README.md)`,
    purpose,
    modulesIn(folder)
      .filter(({ name }) => !name.includes('/'))
      .map(({ name }) => name || 'its own files')
      .join(', '),
  ]);
  return markdownTable(['folder', 'what it is', 'modules'], rows);
}

export function printModules(folder: string): string {
  const rows = modulesIn(folder)
    .filter(({ name }) => name !== '')
    .map(({ name, purpose }) => [`[\`${name}\`](${name}/README.md)`, purpose.join(' ')]);
  return markdownTable(['module', 'contents'], rows);
}

/** Sorts the files that the README lists, and describes each with the first sentence of its first comment. */
export function printInterface(module: string): string {
  const files = [...readInterface(module)];
  const lists = (['all', 'folder'] as const).flatMap((audience) => {
    const names = files.flatMap(([file, each]) => (each === audience ? file : [])).toSorted();
    const lines = names.map((file) => `- [${file}](${file})${summaryOf(`${directoryOf(module)}/${file}`)}`);
    return lines.length === 0 ? [] : [introductionOf(audience, module), lines.join('\n')];
  });
  return lists.join('\n\n') || 'No other module may import a file of this one.';
}

function summaryOf(path: string): string {
  if (path.includes('/generated/')) return '';
  const text = readFileSync(root + path, 'utf8');
  if (!text.startsWith('/**'))
    throw new Error(`${path} is public, so begin it with a comment that says what it offers.`);
  const [paragraph = ''] = text.slice('/**'.length, text.indexOf('*/')).split(/\n \*(?:\n| - )/);
  const comment = paragraph.replaceAll('\n *', ' ');
  const [sentence] = new Intl.Segmenter('en', { granularity: 'sentence' }).segment(comment.replaceAll(/\s+/g, ' '));
  return `: ${sentence?.segment.trim()}`;
}

/** Lists the highest layer first. Names are relative to the folder, so the folder's own files have an empty name. */
function modulesIn(folder: string) {
  return Object.entries(modules)
    .filter(([module]) => folderOf(module) === folder)
    .map(([module, { purpose }]) => ({ name: posix.relative(folder, module), purpose }))
    .reverse();
}
