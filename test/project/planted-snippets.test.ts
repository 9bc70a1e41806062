/** Most planted faults run only in `test:long`. This test notices at once when a change of the source outdates one. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { root } from '../../tools/process.ts';
import { faultLists, readFaults } from '../planted/fault.ts';
import { type Plant, plantedText, withoutDirectorySync, withoutFileSync } from '../support/planted-program.ts';

const faults = (await Promise.all(faultLists.map(readFaults))).flat();
const listed = faults.map(({ name, edits }) => ({
  name,
  plants: edits.map(({ file, find, replace }): Plant => ({ file, original: find, planted: replace })),
}));

test('the tests that must find the faults exist', () => {
  const finders = faults.flatMap(({ expectFoundBy, suite }) => expectFoundBy ?? suite ?? []);
  expect(finders.filter((path) => !existsSync(root + path))).toEqual([]);
});

test.each([
  ...listed,
  { name: 'no sync of files', plants: [withoutFileSync] },
  { name: 'no sync of directories', plants: [withoutDirectorySync] },
])('the fault $name still fits the source', async ({ plants }) => {
  for (const [file, ofFile] of Map.groupBy(plants, (plant) => plant.file)) {
    const source = await readFile(root + file, 'utf8');
    expect(ofFile.reduce(plantedText, source)).not.toBe(source);
  }
});
