/** Every format has a stored example, and records keep their meaning. Records of other tests must not be loaded. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../../../tools/process.ts';
import { exampleOf, newestBaseline, versionsWith } from './examples.ts';
import { fixedBytes } from './fixed-bytes.ts';
import { type Definition, loadDefinitions, type StoredRecord, toJson } from './records.ts';

const definitions = await loadDefinitions();
const stored = linesOf('records.jsonl').map((line) => JSON.parse(line) as StoredRecord);
const advice = 'Add the examples with `npm run baseline -- records`';

function linesOf(name: string): string[] {
  return versionsWith(name).flatMap((version) => readFileSync(exampleOf(version, name), 'utf8').trim().split('\n'));
}

function describes({ name, fields }: Definition, record: StoredRecord): boolean {
  const isKept = ([key, tag]: [string, number]) => fields.some((field) => field.key === key && field.tag === tag);
  return name === record.name && Object.entries(record.tags).every(isKept);
}

test('the table of README.md names an example for each page of docs/formats', () => {
  const rows = readFileSync(join(import.meta.dirname, 'README.md'), 'utf8').matchAll(/^\| `(.+?)` \|.*$/gm);
  const covered = [...rows]
    .filter(([, file = '']) => existsSync(exampleOf(newestBaseline, file)) || existsSync(root + file))
    .flatMap(([row]) => row.match(/(?<=docs\/formats\/)[\w-]+\.md/g) ?? []);
  expect(readdirSync(`${root}docs/formats`).filter((page) => !covered.includes(page))).toEqual(['README.md']);
});

test('every stored record is decoded as it was written', () => {
  for (const record of stored) {
    const definition = definitions.find((each) => describes(each, record));
    expect(definition, `the record "${record.name}" with the tags ${JSON.stringify(record.tags)}`).toBeDefined();
    for (const { bytes, value } of record.examples)
      expect(toJson(definition?.decode(Buffer.from(bytes, 'hex'))), record.name).toEqual(value);
  }
});

test('keys and frames keep their bytes', () => {
  expect(linesOf('bytes.txt').filter((line) => !fixedBytes.includes(line))).toEqual([]);
});

test('every kind of record, key and frame has an example', () => {
  const lines = linesOf('bytes.txt');
  const records = definitions.filter((each) => !stored.some((record) => describes(each, record)));
  expect([...records.map(({ name }) => name), ...fixedBytes.filter((line) => !lines.includes(line))], advice).toEqual(
    [],
  );
});
