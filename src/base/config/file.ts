/** Reads the configuration file of `serve`. Errors include the line number, and one error rejects the whole file. */
import { open } from 'node:fs/promises';
import { isMap, isScalar, isSeq, LineCounter, type Node, type Pair, parseDocument } from 'yaml';
import { CopysetError } from '../errors.ts';
import { nearestName, seeChangelog } from '../text/spelling.ts';
import { decodeTextFile } from '../text/text-file.ts';
import { verifyChecksumLine } from './checksum-line.ts';
import { keyOf, type OptionTable } from './option.ts';
import { type RowsType, readValue, type ValueType } from './value.ts';

export type FileEntry = { readonly value: unknown; readonly line: number };
export type ConfigFile<Name extends string = string> = {
  readonly path: string;
  readonly entries: ReadonlyMap<Name, FileEntry>;
};

const maxFileBytes = 2 ** 20;

/**
 * Reads a YAML file whose keys are flag names without the leading dashes, for example `memory-bytes: 4GiB`. Only the
 * options in `names` are allowed.
 */
export async function readConfigFile<Name extends string>(
  table: OptionTable<NoInfer<Name>>,
  path: string,
  names: readonly Name[],
): Promise<ConfigFile<Name>> {
  const text = decodeTextFile(await readBounded(path), path);
  verifyChecksumLine(text, path);
  return parseConfig(table, text, { path, names });
}

type Source<Name> = { readonly path: string; readonly names: readonly Name[] };
type Locator = { readonly path: string; lineOf(node: Node | undefined): number };

export function parseConfig<Name extends string>(
  table: OptionTable<NoInfer<Name>>,
  text: string,
  { path, names }: Source<Name>,
): ConfigFile<Name> {
  const lines = new LineCounter();
  const document = parseDocument(text, {
    lineCounter: lines,
    prettyErrors: false,
    schema: 'failsafe', // every value is read as text
    // `fieldsOf` reports a duplicate key, with the numbers of both lines.
    uniqueKeys: false,
  });
  const lineAt = (offset: number) => lines.linePos(offset).line;
  const locator = { path, lineOf: (node: Node | undefined) => lineAt(node?.range?.[0] ?? 0) };
  const [fault] = [...document.errors, ...document.warnings];
  if (fault !== undefined) throw invalid(`${path}:${lineAt(fault.pos[0])}: ${fault.message}`);
  const { contents } = document;
  if (contents === null || isEmpty(contents)) return { path, entries: new Map() };
  if (!isMap<Node, Node | null>(contents))
    throw invalid(`${path} must contain keys with values, for example \`volumes: 4\``);
  const known = new Map(names.map((name) => [keyOf(table, name), name]));
  const entries = [...fieldsOf(contents.items, [...known.keys()], locator)].map(([key, field]) => {
    const name = known.get(key) as Name;
    const value = readNode(table[name].type, field, locator);
    return [name, { value, line: field.line }] as const;
  });
  return { path, entries: new Map(entries) };
}

type Field = { readonly key: string; readonly line: number; readonly node: Node | null };

/** Rejects unknown and duplicate keys. */
function fieldsOf(pairs: readonly Pair<Node, Node | null>[], known: readonly string[], locator: Locator) {
  const fields = new Map<string, Field>();
  for (const { key: keyNode, value: node } of pairs) {
    const line = locator.lineOf(keyNode);
    const key = isScalar(keyNode) ? String(keyNode.value) : '';
    if (!known.includes(key)) throw unknownKey(key, `${locator.path}:${line}`, known);
    const before = fields.get(key);
    if (before !== undefined)
      throw invalid(`duplicate key \`${key}\` at ${locator.path}:${before.line} and ${locator.path}:${line}`);
    fields.set(key, { key, line, node });
  }
  return fields;
}

function unknownKey(key: string, where: string, known: readonly string[]): CopysetError {
  const near = nearestName(key, known);
  const suggestion = near === undefined ? `known keys: ${known.join(', ')}.` : `did you mean \`${near}\`?`;
  return invalid(`unknown key \`${key}\` at ${where}; ${suggestion} ${seeChangelog}`);
}

function readNode(type: ValueType<unknown>, field: Field, locator: Locator): unknown {
  const { key, node, line } = field;
  const where = `\`${key}\` at ${locator.path}:${line}`;
  if (node === null || isEmpty(node)) throw invalid(`${where} has no value; expected ${type.form || 'true or false'}`);
  if (isScalar(node)) return readValue(type, String(node.value), where);
  if (isSeq<Node>(node) && type.rows !== undefined)
    return readRows(type.rows, { ...field, items: node.items }, locator);
  const allowed = type.rows === undefined ? 'one value' : 'a value or a list';
  throw invalid(`${where} must be ${allowed}: ${type.form || 'true or false'}`);
}

type ListField = Field & { readonly items: readonly Node[] };

function readRows(type: RowsType<unknown>, { key, line, items }: ListField, locator: Locator): unknown {
  const rows = items.map((item) => readRow(type, item, locator));
  const value = type.of(rows);
  if (value !== undefined) return value;
  throw invalid(`\`${key}\` at ${locator.path}:${line}: the list is empty, too long, or has a duplicate ${type.main}`);
}

function readRow({ main, fields }: RowsType<unknown>, item: Node, locator: Locator): Readonly<Record<string, unknown>> {
  const line = locator.lineOf(item);
  const given = isMap<Node, Node | null>(item)
    ? fieldsOf(item.items, Object.keys(fields), locator)
    : new Map([[main, { key: main, line, node: item }]]);
  if (!given.has(main)) throw invalid(`the item at ${locator.path}:${line} has no \`${main}\``);
  return Object.fromEntries(
    [...given].map(([name, field]) => [name, readNode(fields[name] as ValueType<unknown>, field, locator)]),
  );
}

function isEmpty(node: Node): boolean {
  return isScalar(node) && (node.value === null || node.value === '');
}

async function readBounded(path: string): Promise<Uint8Array> {
  try {
    await using file = await open(path);
    const buffer = Buffer.alloc(maxFileBytes + 1);
    const { bytesRead } = await file.read(buffer, 0, buffer.byteLength, 0);
    if (bytesRead <= maxFileBytes) return buffer.subarray(0, bytesRead);
  } catch (cause) {
    throw new CopysetError('request.invalid', `cannot read ${path}: ${(cause as Error).message}`, { cause });
  }
  throw invalid(`${path} is longer than 1 MiB`);
}

function invalid(message: string): CopysetError {
  return new CopysetError('request.invalid', message);
}
