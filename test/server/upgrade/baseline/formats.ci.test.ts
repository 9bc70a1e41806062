/** Every format has a stored example, no example changes, and records keep their meaning. */
import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../../../tools/process.ts';
import { checksumOf, examples, linesOf, releasesWith } from './examples.ts';
import { fixedBytes } from './fixed-bytes.ts';
import { examineRecords, type StoredRecord } from './records.ts';

/**
 * These messages between sites are never stored, and have changed with failover sets. Sites that share a set stop for
 * that upgrade, and the others have never sent the fields that are gone.
 */
const retired: Readonly<Record<string, string>> = {
  'copies request': 'needsAllBuckets',
  'delete-copy request': 'onlyChecks',
  'request for a deleted bucket': '',
  'answer about a deleted bucket': '',
};
const isRetired = ({ name, tags }: StoredRecord) => retired[name] === '' || (retired[name] ?? '') in tags;

const stored = linesOf('records.jsonl')
  .map((line) => JSON.parse(line) as StoredRecord)
  .filter((record) => !isRetired(record));
const { decoded, missing } = examineRecords(stored);
const advice = 'Add the examples with `npm run baseline -- records`';

test('no example was changed, removed or added by hand', () => {
  const found = globSync('*/*', { cwd: import.meta.dirname });
  expect(found.sort()).toEqual(examples.map(({ release, name }) => `${release}/${name}`).sort());
  for (const { checksum, release, name } of examples)
    expect(checksumOf(release, name), `${release}/${name}`).toBe(checksum);
});

test('the table of README.md names an example for each page of docs/formats', () => {
  const rows = readFileSync(join(import.meta.dirname, 'README.md'), 'utf8').matchAll(/^\| `(.+?)` \|.*$/gm);
  const covered = [...rows]
    .filter(([, file = '']) => releasesWith(file).length > 0 || existsSync(root + file))
    .flatMap(([row]) => row.match(/(?<=docs\/formats\/)[\w-]+\.md/g) ?? []);
  expect(readdirSync(`${root}docs/formats`).filter((page) => !covered.includes(page))).toEqual(['README.md']);
});

test('every stored record is decoded as it was written', () => {
  for (const [at, record] of stored.entries()) expect(decoded[at], record.name).toEqual(record);
});

test('keys and frames keep their bytes', () => {
  expect(linesOf('bytes.txt').filter((line) => !fixedBytes.includes(line))).toEqual([]);
});

test('every kind of record, key and frame has an example', () => {
  const lines = linesOf('bytes.txt');
  expect([...missing.map(({ name }) => name), ...fixedBytes.filter((line) => !lines.includes(line))], advice).toEqual(
    [],
  );
});
