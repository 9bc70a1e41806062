/** Checks that imports follow tools/layers.ts, and that no files import each other in a cycle. */
import { driverFolders, driverUsers } from '../folder-rules.ts';
import { clientModules, folderOf, folders, moduleOf, modules, siteLayers } from '../layers.ts';
import { isTestCode, isWithin, productPath, type Rule, type Source, type Violation } from './source.ts';

export const layering: Rule = (sources) => sources.filter((source) => !isTestCode(source.path)).flatMap(checkImports);

function checkImports(source: Source): Violation[] {
  const from = productPath(source.path);
  if (from === undefined) return [];
  if (moduleOf(from) === undefined) return [violation(source, 1, 'the file is in no module of tools/layers.ts')];
  if (siteLayerOf(from) === -1) return [violation(source, 1, 'the file is in no layer of tools/layers.ts')];
  const forbidden = source.imports.flatMap(({ file, line, typeOnly }) => {
    const problem = file === undefined ? undefined : problemOf(from, file, typeOnly);
    return problem === undefined ? [] : [violation(source, line, problem)];
  });
  return [...forbidden, ...hiddenImports(source)];
}

/** The rules follow only relative paths in import statements and calls, so other ways to our files are refused. */
function hiddenImports(source: Source): Violation[] {
  const found = source.imports
    .filter(({ specifier }) => /^copyset(?:[/-]|$)/.test(specifier))
    .map(({ line }) => violation(source, line, 'import our own files by their relative paths'));
  source.visit({
    TSImportType: ({ start }) => found.push(violation(source, source.lineOf(start), 'use `import type` instead')),
  });
  return found;
}

function problemOf(from: string, file: string, typeOnly: boolean): string | undefined {
  const to = productPath(file);
  if (to === undefined) return `product code may not import ${file}`;
  const module = moduleOf(from) ?? from;
  const imported = moduleOf(to) ?? to;
  const driver = driverFolders.find((folder) => isWithin(to, [folder]));
  if (driver !== undefined && !isWithin(from, [driver]) && !typeOnly && !driverUsers.includes(module)) {
    const users = `${driverUsers.join(', ')} and tests`;
    return `${driver} is a driver: only ${users} import its code; import the contract in ${imported}/ instead`;
  }
  if (imported === module) return problemOfSiteLayers(from, to);
  return problemOfFolders(module, imported) ?? problemOfModules(module, imported);
}

/** Returns the index in `siteLayers`, -1 for a file of the sites that is in no layer, or undefined for other files. */
function siteLayerOf(path: string): number | undefined {
  return moduleOf(path) === 'features/sites' ? siteLayers.indexOf(path.split('/')[2] ?? '') : undefined;
}

function problemOfSiteLayers(from: string, to: string): string | undefined {
  const [own = 0, imported = 0] = [siteLayerOf(from), siteLayerOf(to)];
  if (imported >= own || imported === -1) return undefined;
  return `${siteLayers[own]} may not import ${siteLayers[imported]}: a layer imports only the layers below it`;
}

/** Checks the rules that no entry in the table of modules can override. */
function problemOfFolders(module: string, imported: string): string | undefined {
  const from = folderOf(module);
  const to = folderOf(imported);
  const order = Object.keys(folders);
  if (order.includes(to) && order.indexOf(to) < order.indexOf(from)) {
    return `${from}/ may not import ${to}/: a folder imports only the folders below it`;
  }
  const isForClients = ['base', 'contracts', 'clients'].includes(to) || clientModules.includes(imported);
  if (clientModules.includes(module) && !isForClients) {
    return `${module} may not import ${imported}: it works without a server, so move the code down`;
  }
  const isEdgeUsingSites = module === 'features/edge' && imported === 'features/sites';
  if (from === 'features' && to === 'features' && !isEdgeUsingSites) {
    return `${module} may not import ${imported}: connect features in server/`;
  }
  return undefined;
}

function problemOfModules(module: string, imported: string): string | undefined {
  const folder = folderOf(imported);
  if (['base', 'contracts'].includes(folder) && folder !== folderOf(module)) return undefined;
  const allowed = ['base', ...(modules[module]?.imports ?? [])];
  if (allowed.includes(imported)) return undefined;
  return `${module} may not import ${imported}; it may import: ${allowed.join(', ')}`;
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

function violation({ path }: Source, line: number, message: string): Violation {
  return { path, line, message };
}
