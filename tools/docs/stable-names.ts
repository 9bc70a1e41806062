/**
 * Lists the names that docs/stability.md promises to keep. They come from the references, which other tests compare
 * with the code. `stable-names.txt` has those of all releases, and a test fails if one of them is missing. Before a
 * release, `npm run docs:stable` adds the new names of stable features to that file. It never removes one.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { root } from '../process.ts';
import { resultSchemasPath } from './result-schemas.ts';
import { isStable, type Name } from './stable-features.ts';

type Schema = {
  readonly $ref?: string;
  readonly type?: string;
  readonly anyOf?: readonly Schema[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema;
};
type Schemas = Readonly<Record<string, Schema>>;

const releasedPath = `${root}tools/docs/stable-names.txt`;

export function releasedNames(): Name[] {
  return [...readFileSync(releasedPath, 'utf8').matchAll(/^(.+?): (.+)$/gm)].flatMap(([, subject = '', members = '']) =>
    members.split(' ').map((member): Name => [subject, member]),
  );
}

export function currentNames(directory = root): Name[] {
  const read = (page: string) => readFileSync(`${directory}docs/reference/${page}.md`, 'utf8');
  const rows = (page: string) => rowsOf(read(page));
  const options = rows('options');
  const serverFlags = options.flatMap(([flag, , , server]) => (server ? wordsOf(flag) : []));
  const { results, schemas } = JSON.parse(readFileSync(directory + resultSchemasPath, 'utf8')) as {
    results: Schemas;
    schemas: Schemas;
  };
  const under = (subject: string, members: readonly string[]) => members.map((member): Name => [subject, member]);
  return [
    ...rows('commands').flatMap(([usage = '', , flags = '']) => {
      const all = [...wordsOf(flags), ...(flags.includes('options of the server') ? serverFlags : [])];
      const name = /^`copyset ([a-z -]+?)( [<[].*)?`$/.exec(usage)?.[1];
      return name === undefined ? [] : under(`command ${name}`, all);
    }),
    ...options.flatMap(([flag, variable]) =>
      wordsOf(variable).flatMap((name) => under(`option ${name}`, ['exists', ...wordsOf(flag)])),
    ),
    ...rows('admin-api').flatMap(([name, , input]) =>
      under(`operation ${wordsOf(name).join()}`, ['exists', ...wordsOf(input)]),
    ),
    ...Object.entries(results).flatMap(([name, schema]) => fieldsOf(name, schema, schemas)),
    ...rows('errors').flatMap(([code, kind = '']) =>
      kind.includes(' ') ? [] : under(`error ${wordsOf(code).join()}`, [kind]),
    ),
    ...[...read('status-codes').matchAll(/^### `(.+)`$/gm)].map(([, code]): Name => [`status code ${code}`, 'exists']),
  ];
}

/** Returns the cells of the table rows that begin with code, or with an empty cell. */
function rowsOf(page: string): string[][] {
  return (page.match(/^\| [` ].*\|$/gm) ?? []).map((row) => row.slice(2, -2).split(' | '));
}

/** Returns the first word of each piece of code in a cell. */
function wordsOf(cell = ''): string[] {
  return [...cell.matchAll(/`([\w.-]+)[^`]*`/g)].map(([, word = '']) => word);
}

/** Fields are known by their path and their JSON type, so the types in the code may be renamed. */
function fieldsOf(path: string, schema: Schema, schemas: Schemas): Name[] {
  return variantsOf(schema, schemas).flatMap(({ items, additionalProperties, properties = {} }) => [
    ...(items === undefined ? [] : fieldsOf(`${path}[]`, items, schemas)),
    ...(additionalProperties === undefined ? [] : fieldsOf(`${path}.*`, additionalProperties, schemas)),
    ...Object.entries(properties).flatMap(([field, value]) => [
      ...variantsOf(value, schemas).map(({ type = 'any' }): Name => [`result ${path}`, `${field}=${type}`]),
      ...fieldsOf(`${path}.${field}`, value, schemas),
    ]),
  ]);
}

function variantsOf(schema: Schema, schemas: Schemas): Schema[] {
  const resolved = schemas[schema.$ref?.split('/').at(-1) ?? ''] ?? schema;
  return resolved.anyOf?.flatMap((each) => variantsOf(each, schemas)) ?? [resolved];
}

if (import.meta.main) {
  const subjects = Map.groupBy([...releasedNames(), ...currentNames().filter(isStable)], ([subject]) => subject);
  const lines = [...subjects].map(([subject, names]) => {
    const members = new Set(names.map(([, member]) => member));
    return `${subject}: ${[...members].sort().join(' ')}\n`;
  });
  writeFileSync(releasedPath, lines.sort().join(''));
}
