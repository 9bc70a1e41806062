import { expect, test } from 'vitest';
import { parseStandbyNames } from './standby-names.ts';

test.each([
  ['', 0, []],
  ['s1', 1, ['S1']],
  ['s1, "db-2"', 1, ['S1', 'db-2']],
  ['2 (s1,"db-2")', 2, ['S1', 'db-2']],
  ['FIRST 1 ("db-2")', 1, ['db-2']],
  ['any 2(*)', 2, ['S1', 'db-2', 'other']],
])('synchronous_standby_names = %j', (setting, wanted, allowed) => {
  const rule = parseStandbyNames(setting);
  expect([rule.wanted, ['S1', 'db-2', 'other'].filter((name) => rule.allows(name))]).toEqual([wanted, allowed]);
});
