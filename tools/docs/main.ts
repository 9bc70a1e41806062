/**
 * Generates the parts of documents that are derived from code (`npm run docs`); a test checks that they are current. A
 * part is between the markers `<!-- printed: name -->` and `<!-- end -->`, which are comments in YAML. The schemas of
 * the admin API's results are generated here, too.
 */

import { readFile, writeFile } from 'node:fs/promises';
import { errorCodes } from '../../src/base/errors.ts';
import { operationNames, operationOf } from '../../src/contracts/admin/operations.ts';
import { routes } from '../../src/features/hub/routes.ts';
import { directoryOf } from '../interfaces.ts';
import { folders, modules } from '../layers.ts';
import { root } from '../process.ts';
import { printAlertRules, printRunbooks } from './alerts.ts';
import { printCommands, printOptions } from './command-tables.ts';
import { printFolders, printInterface, printModules } from './module-tables.ts';
import { printResultSchemas, resultSchemasPath } from './result-schemas.ts';
import {
  printCodes,
  printFixedReplies,
  printOperations,
  printRefusedHeaders,
  printUnsupportedOperations,
} from './s3-tables.ts';
import { markdownTable } from './table.ts';

type GeneratedPart = { readonly path: string; readonly name: string; readonly print: () => string | Promise<string> };

export const generatedParts: readonly GeneratedPart[] = [
  { path: 'ARCHITECTURE.md', name: 'folders', print: printFolders },
  { path: 'docs/reference/admin-api.md', name: 'operations', print: printAdminOperations },
  { path: 'docs/reference/errors.md', name: 'errors', print: printErrors },
  { path: 'docs/reference/status-codes.md', name: 'codes', print: printRunbooks },
  { path: 'deploy/monitoring/alerts.yaml', name: 'rules', print: printAlertRules },
  { path: 'docs/reference/hub.md', name: 'routes', print: printHubRoutes },
  { path: 'docs/reference/commands.md', name: 'commands', print: printCommands },
  { path: 'docs/reference/options.md', name: 'options', print: printOptions },
  { path: 'docs/reference/s3.md', name: 'operations', print: printOperations },
  { path: 'docs/reference/s3.md', name: 'fixed responses', print: printFixedReplies },
  { path: 'docs/reference/s3.md', name: 'unsupported operations', print: printUnsupportedOperations },
  { path: 'docs/reference/s3.md', name: 'refused headers', print: printRefusedHeaders },
  { path: 'docs/reference/s3.md', name: 'codes', print: printCodes },
  ...Object.keys(folders).map((folder) => ({
    path: `src/${folder}/README.md`,
    name: 'modules',
    print: () => printModules(folder),
  })),
  ...Object.entries(modules).flatMap(([module, { purpose }]) => {
    const path = `${directoryOf(module)}/README.md`;
    return [
      { path, name: 'purpose', print: () => purpose.join(' ') },
      { path, name: 'interface', print: () => printInterface(module) },
    ];
  }),
];

function printAdminOperations(): string {
  const code = (names: readonly string[], separator: string) => names.map((name) => `\`${name}\``).join(separator);
  const rows = operationNames.map((name) => {
    const { summary, input, changes, needsAdministrator = [] } = operationOf(name);
    const fields = Object.entries(input).map(([field, { type }]) => (type === 'optional' ? `${field}?` : field));
    const usual = changes ? 'its action' : 'read-only';
    const exception = needsAdministrator === true ? '' : code(needsAdministrator, ' or ');
    const needs = needsAdministrator === true ? 'full' : usual + (exception && `; full with ${exception}`);
    return [`\`${name}\``, summary, code(fields, ' '), needs];
  });
  return markdownTable(['operation', 'description', 'input', 'needs'], rows);
}

function printErrors(): string {
  const rows = Object.entries(errorCodes).map(([code, { kind, hint }]) => [`\`${code}\``, kind, hint]);
  return markdownTable(['code', 'kind', 'what to do'], rows);
}

function printHubRoutes(): string {
  const rows = routes
    .toSorted((left, right) => (left.path < right.path ? -1 : Number(left.path > right.path)))
    .map(({ name, methods, path, isWrite }) => [methods.join(', '), `\`${path}\``, name, isWrite ? 'yes' : '']);
  return markdownTable(['method', 'path', 'operation', 'change'], rows);
}

/** Replaces the content of the part in the document `text`. */
export function insertPart(text: string, { path, name }: GeneratedPart, content: string): string {
  const pattern = new RegExp(`(<!-- printed: ${name} -->\n)[^]*?((?:# )?<!-- end -->)`);
  if (!pattern.test(text)) throw new Error(`${path} has no markers for "${name}"`);
  return text.replace(pattern, (_, start: string, end: string) => `${start}${content}\n${end}`);
}

if (import.meta.main) {
  await writeFile(root + resultSchemasPath, printResultSchemas());
  for (const part of generatedParts) {
    const text = await readFile(root + part.path, 'utf8');
    await writeFile(root + part.path, insertPart(text, part, await part.print()));
  }
}
