import { expect, test } from 'vitest';
import { computeAtOnce } from '../../../base/async/computation.ts';
import { TreeChanges } from './tree.ts';

test('the files of a large commit are sorted, with pauses', () => {
  const files = Array.from({ length: 2001 }, (_, at) => ({ path: `file ${(at * 997) % 2001}`, size: 0, oid: '' }));
  const changes = new TreeChanges();
  for (const file of files) changes.add(file);
  expect(computeAtOnce(changes.applyTo([])).files.map(({ path }) => path)).toEqual(
    files.map(({ path }) => path).sort(),
  );
  expect([...changes.applyTo([])].length).toBeGreaterThan(100);
});
