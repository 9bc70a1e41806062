/** Checks that imports follow tools/layers.ts, and that no files import each other in a cycle. */
import { driverFolders, driverUsers } from '../folder-rules.ts';
import { modules } from '../layers.ts';
import type { Module } from '../lower-layers.ts';
import { isTestCode, isWithin, productPath, type Rule, type Source, type Violation } from './source.ts';

const table: Readonly<Record<string, Module>> = modules;

export const layering: Rule = (sources) => sources.filter((source) => !isTestCode(source.path)).flatMap(checkImports);

function checkImports(source: Source): Violation[] {
  const from = productPath(source.path);
  if (from === undefined) return [];
  const module = moduleOf(from);
  if (table[module] === undefined) return [violation(source, 1, `"${module}" is not a module in tools/layers.ts`)];
  return source.imports.flatMap(({ file, line, typeOnly }) => {
    const problem = file === undefined ? undefined : problemOf(from, file, typeOnly);
    return problem === undefined ? [] : [violation(source, line, problem)];
  });
}

function problemOf(from: string, file: string, typeOnly: boolean): string | undefined {
  const to = productPath(file);
  if (to === undefined) return `product code may not import ${file}`;
  const module = moduleOf(from);
  const driver = driverFolders.find((folder) => isWithin(to, [folder]));
  if (driver !== undefined && !isWithin(from, [driver]) && !typeOnly && !driverUsers.includes(module)) {
    const users = `${driverUsers.join(', ')} and tests`;
    return `${driver} is a driver: only ${users} import its code; import the contract in ${moduleOf(to)}/ instead`;
  }
  const allowed = table[module]?.imports ?? [];
  if ([module, 'base', ...allowed].includes(moduleOf(to))) return undefined;
  return `${module} may not import ${moduleOf(to)}; it may import: ${['base', ...allowed].join(', ')}`;
}

/** Imports of types count too, because a reader has to follow them as well. */
export const noCycles: Rule = (sources) => {
  const byPath = new Map(
    sources.filter(({ path }) => productPath(path) !== undefined).map((each) => [each.path, each]),
  );
  const finished = new Set<string>();
  const visit = (source: Source, trail: readonly string[]): Violation[] => {
    if (finished.has(source.path)) return [];
    const path = [...trail, source.path];
    const found = source.imports.flatMap(({ file = '', line }) => {
      const next = byPath.get(file);
      if (!path.includes(file)) return next === undefined ? [] : visit(next, path);
      return violation(source, line, `import cycle: ${[...path.slice(path.indexOf(file)), file].join(' -> ')}`);
    });
    finished.add(source.path);
    return found;
  };
  return [...byPath.values()].flatMap((source) => visit(source, []));
};

function moduleOf(path: string): string {
  return path.split('/')[0] ?? '';
}

function violation({ path }: Source, line: number, message: string): Violation {
  return { path, line, message };
}
