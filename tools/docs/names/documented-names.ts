/**
 * Lists the names that programs and scripts can depend on. Most come from the references, which other tests compare
 * with the code. No code of a release is run, so this file must understand the pages of all releases.
 */
import { posix } from 'node:path';
import { parseSync } from 'oxc-parser';
import type { Sources } from './sources.ts';

export type Name = {
  readonly kind: string;
  /** What users write, such as `--delete`. Nested fields have a path, such as `volumes.state`. */
  readonly text: string;
  /** The command of a flag, the operation of a field, or the module of an export. */
  readonly owner?: string | undefined;
  /** What must stay the same besides the text: the JSON type of a result's field, or the kind of an error. */
  readonly type?: string | undefined;
};

export function documentedNames(sources: Sources): Name[] {
  const lists = [commandLine, adminApi, codes, monitoring, helmValues, nodeExports, pythonExports];
  return lists.flatMap((list) => [...list(sources)]);
}

function* commandLine(sources: Sources): Generator<Name> {
  const serverFlags: string[] = [];
  for (const { flag, environment, server } of rowsOf(sources, 'options')) {
    const [[text], [variable]] = [wordsOf(flag), wordsOf(environment)];
    if (variable !== undefined) yield { kind: 'variable', text: variable };
    if (!server) continue;
    serverFlags.push(...wordsOf(flag));
    // A secret has no flag, so its key follows from its variable.
    const key = text?.slice(2) ?? variable?.replace('COPYSET_', '').replaceAll('_', '-').toLowerCase() ?? '';
    yield { kind: 'configuration key', text: key };
  }
  // `copyset lock` sets these variables for its command.
  for (const [text] of (sources.read('docs/locks.md') ?? '').matchAll(/COPYSET_\w+/g)) yield { kind: 'variable', text };
  for (const { command = '', options = '' } of rowsOf(sources, 'commands')) {
    const owner = /^`copyset ([a-z0-9 -]+)/.exec(command)?.[1]?.trim();
    if (owner === undefined) continue;
    yield { kind: 'command', text: owner };
    for (const text of [...wordsOf(options), ...(options.includes('options of the server') ? serverFlags : [])])
      yield { kind: 'flag', text, owner };
  }
}

function* adminApi(sources: Sources): Generator<Name> {
  const { results = {}, schemas = {} }: Partial<Record<'results' | 'schemas', Record<string, Schema>>> = JSON.parse(
    sources.read('src/api/admin/http/generated/results.json') ?? '{}',
  );
  const resolve = (reference: string) => schemas[posix.basename(reference)];
  for (const { operation, input } of rowsOf(sources, 'admin-api')) {
    const [owner] = wordsOf(operation);
    if (owner === undefined) continue;
    yield { kind: 'operation', text: owner };
    for (const text of wordsOf(input)) yield { kind: 'input field', text, owner };
    for (const field of fieldsOf(results[owner] ?? {}, resolve)) yield { kind: 'result field', ...field, owner };
  }
}

function* codes(sources: Sources): Generator<Name> {
  for (const { code, kind: type } of rowsOf(sources, 'errors'))
    if (type !== undefined) for (const text of wordsOf(code)) yield { kind: 'error code', text, type };
  for (const [, text = ''] of page(sources, 'status-codes').matchAll(/^### `(.+)`$/gm))
    yield { kind: 'status code', text };
}

function* monitoring(sources: Sources): Generator<Name> {
  for (const { name } of [...rowsOf(sources, 'metrics'), ...rowsOf(sources, 'observability')])
    for (const text of wordsOf(name)) yield { kind: 'metric', text };
  for (const [, text = ''] of (sources.read('deploy/monitoring/alerts.yaml') ?? '').matchAll(/- alert: (\w+)/g))
    yield { kind: 'alert', text };
}

function* helmValues(sources: Sources): Generator<Name> {
  const schema = JSON.parse(sources.read('deploy/helm/copyset/values.schema.json') ?? '{}');
  const resolve = (reference: string): Schema =>
    reference
      .split('/')
      .slice(1)
      .reduce((outer, key) => outer[key], schema);
  for (const { text } of fieldsOf(schema, resolve)) yield { kind: 'Helm value', text };
}

function* nodeExports(sources: Sources): Generator<Name> {
  const { exports = {} }: { exports?: Record<string, string> } = JSON.parse(sources.read('package.json') ?? '{}');
  for (const [entry, file] of Object.entries(exports)) {
    if (!file.endsWith('.ts')) continue;
    const { staticExports } = parseSync(file, sources.read(posix.normalize(file)) ?? '').module;
    for (const { exportName } of staticExports.flatMap(({ entries }) => entries)) {
      if (exportName.name === null) throw new Error(`${file} has an export without a name; list each name there`);
      yield { kind: 'Node export', text: exportName.name, owner: posix.join('copyset', entry) };
    }
  }
}

function* pythonExports(sources: Sources): Generator<Name> {
  const folder = 'python/src/copyset';
  for (const file of sources.list(folder).filter((name) => /^(__init__|[a-z]\w*)\.py$/.test(name))) {
    const owner = file === '__init__.py' ? 'copyset' : `copyset.${posix.basename(file, '.py')}`;
    const [, all = ''] = /^__all__ = \[([^\]]*)/m.exec(sources.read(`${folder}/${file}`) ?? '') ?? [];
    for (const [text] of all.matchAll(/\w+/g)) yield { kind: 'Python export', text, owner };
  }
}

function page(sources: Sources, name: string): string {
  return sources.read(`docs/reference/${name}.md`) ?? '';
}

function rowsOf(sources: Sources, name: string) {
  return tableRows(page(sources, name));
}

/** Returns the rows of all tables of a Markdown text. Each cell is found under the head of its column. */
export function tableRows(text: string): Partial<Record<string, string>>[] {
  return (text.match(/(?:^\|.*\n)+/gm) ?? []).flatMap((table) => {
    const [heads = [], , ...rows] = table
      .trimEnd()
      .split('\n')
      .map((row) => row.split(/(?<!\\)\|/).map((cell) => cell.trim()));
    return rows.map((cells) => Object.fromEntries(heads.map((head, index) => [head, cells[index]])));
  });
}

/** Returns the first word of each piece of code in a cell. */
function wordsOf(cell = ''): string[] {
  return cell.split('`').flatMap((piece, index) => (index % 2 === 1 ? (/^[\w.-]+/.exec(piece) ?? []) : []));
}

type Schema = {
  readonly $ref?: string;
  readonly type?: string;
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
};
type Resolve = (reference: string) => Schema | undefined;

/** Fields are known by their path, so the types in the code may be renamed. Lists and maps add nothing to a path. */
function* fieldsOf(schema: Schema, resolve: Resolve, prefix = ''): Generator<Pick<Name, 'text' | 'type'>> {
  for (const { items, additionalProperties: values, properties = {} } of variantsOf(schema, resolve)) {
    for (const inner of [items, values]) if (typeof inner === 'object') yield* fieldsOf(inner, resolve, prefix);
    for (const [field, value] of Object.entries(properties)) {
      for (const { type } of variantsOf(value, resolve)) yield { text: prefix + field, type };
      yield* fieldsOf(value, resolve, `${prefix}${field}.`);
    }
  }
}

function variantsOf(schema: Schema, resolve: Resolve): Schema[] {
  const resolved = (schema.$ref === undefined ? undefined : resolve(schema.$ref)) ?? schema;
  return (resolved.anyOf ?? resolved.oneOf)?.flatMap((each) => variantsOf(each, resolve)) ?? [resolved];
}
