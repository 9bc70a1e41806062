/** Checks that modules import only each other's interfaces, and that an interface lists no more than is used. */
import { posix } from 'node:path';
import { type Audience, directoryOf, type Interface } from '../interfaces.ts';
import { folderOf, moduleOf } from '../layers.ts';
import { isTestCode, productPath, type Source, type Violation } from './source.ts';

/** An import of `file` of `module` by another module. Its interface must offer the file to `audience`. */
type Use = {
  readonly path: string;
  readonly line: number;
  readonly module: string;
  readonly file: string;
  readonly audience: Audience;
};

/** Tests may import any file, and their imports keep no file public. */
export function privateFiles(sources: readonly Source[], interfaces: ReadonlyMap<string, Interface>): Violation[] {
  const uses = sources.filter(({ path }) => !isTestCode(path)).flatMap(usesOf);
  const forbidden = uses.flatMap(({ path, line, module, file, audience }) => {
    const declared = interfaces.get(module)?.get(file);
    if (declared === 'all' || declared === audience) return [];
    const owner = declared === undefined ? module : `${folderOf(module)}/`;
    const message = `${module}/${file} is private to ${owner}; use the interface in ${directoryOf(module)}/README.md`;
    return { path, line, message };
  });
  const byFile = Map.groupBy(uses, ({ module, file }) => `${module}/${file}`);
  const unused = [...interfaces].flatMap(([module, files]) =>
    [...files].flatMap(([file, declared]) => {
      const users = byFile.get(`${module}/${file}`) ?? [];
      if (users.some(({ audience }) => audience === 'all' || audience === declared)) return [];
      const message =
        users.length === 0
          ? `no other module imports ${file}; remove it from the interface`
          : `only ${folderOf(module)}/ imports ${file}; move it to the list for that folder`;
      return { path: `${directoryOf(module)}/README.md`, line: 1, message };
    }),
  );
  return [...forbidden, ...unused];
}

function usesOf({ path, imports }: Source): Use[] {
  const importer = moduleOf(productPath(path) ?? '');
  if (importer === undefined) return [];
  return imports.flatMap(({ file = '', line }) => {
    const module = moduleOf(productPath(file) ?? '');
    if (module === undefined || module === importer) return [];
    const audience = folderOf(module) === folderOf(importer) ? 'folder' : 'all';
    return { path, line, module, file: posix.relative(directoryOf(module), file), audience };
  });
}
