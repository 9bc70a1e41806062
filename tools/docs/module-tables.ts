/** The tables of folders and modules, for ARCHITECTURE.md and for the README.md of each folder. */
import { posix } from 'node:path';
import { folderOf, folders, modules } from '../layers.ts';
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

/** Lists the highest layer first. Names are relative to the folder, so the folder's own files have an empty name. */
function modulesIn(folder: string) {
  return Object.entries(modules)
    .filter(([module]) => folderOf(module) === folder)
    .map(([module, { purpose }]) => ({ name: posix.relative(folder, module), purpose }))
    .reverse();
}
