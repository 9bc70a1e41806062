/**
 * The interface of a module is the list of its files that other modules may import. It stands at the top of the
 * module's README.md, where a reader sees it first. There are no index files, because an import of one would load the
 * whole module, and small commands must start quickly.
 */
import { readFileSync } from 'node:fs';
import { folderOf, modules } from './layers.ts';
import { root } from './process.ts';

/** `all` is every module that the layers allow. `folder` is only the modules of the same folder of src/. */
export type Audience = 'all' | 'folder';

/** The keys are paths relative to the module. */
export type Interface = ReadonlyMap<string, Audience>;

/** The module's directory, relative to the project. */
export function directoryOf(module: string): string {
  return ['planner', 'console'].includes(module) ? module : `src/${module}`;
}

/** The line of a README that introduces the files for this audience. */
export function introductionOf(audience: Audience, module: string): string {
  return audience === 'all'
    ? 'Other modules may import only these files:'
    : `These files are only for the modules of \`${folderOf(module)}/\`:`;
}

/** Returns an empty interface if the README has no such section. */
export function parseInterface(readme: string, module: string): Interface {
  const [, section = ''] = readme.split('<!-- printed: interface -->');
  const [lists = ''] = section.split('<!-- end -->');
  const [forAll = '', forFolder = ''] = lists.split(introductionOf('folder', module));
  const entries = (list: string, audience: Audience) =>
    [...list.matchAll(/^- \[([^\]\n]+)\]/gm)].map(([, file = '']) => [file, audience] as const);
  // A file that is in both lists has just been made public, so that entry wins.
  return new Map([...entries(forFolder, 'folder'), ...entries(forAll, 'all')]);
}

export function readInterface(module: string): Interface {
  return parseInterface(readFileSync(`${root}${directoryOf(module)}/README.md`, 'utf8'), module);
}

/** The interfaces of all modules, by their names. */
export function readInterfaces(): ReadonlyMap<string, Interface> {
  return new Map(Object.keys(modules).map((module) => [module, readInterface(module)]));
}
