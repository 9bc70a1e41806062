import { expect, test } from 'vitest';
import { issue } from './issues.ts';
import { systemDiskIssues, withSystemDisks } from './system-disk.ts';

test('the problem of a full catalog names the system disk', () => {
  const low = systemDiskIssues({ path: '/data', state: 'low', freeBytes: 2 ** 23 });
  expect(withSystemDisks([issue('catalog.disk_full', {}, 'Writes are rejected')], low)).toMatchObject([
    { severity: 'problem', message: expect.stringMatching(/rejected.*\/data.*Free space/) },
  ]);
});
