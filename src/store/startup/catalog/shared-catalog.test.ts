import { expect, test } from 'vitest';
import { silentLog } from '../../../base/observe/log.ts';
import { CatalogSpace, spaceProblem } from './shared-catalog.ts';

test('warns from 80% of the quota on, and says what helps', () => {
  const quotaBytes = 1000;
  expect(spaceProblem(undefined)).toBeUndefined();
  expect(spaceProblem({ usedBytes: 790, fileBytes: 790, quotaBytes })).toBeUndefined();
  expect(spaceProblem({ usedBytes: 300, fileBytes: 850, quotaBytes })?.message).toContain(
    'Only 30% are in use: run `etcdctl',
  );
  expect(spaceProblem({ usedBytes: 840, fileBytes: 850, quotaBytes })?.message).toContain(
    'Raise `--quota-backend-bytes`',
  );
});

test('logs the warning once', async () => {
  const lines: string[] = [];
  const log = { ...silentLog, warn: (line: string) => void lines.push(line) };
  const usage = { usedBytes: 990, fileBytes: 990, quotaBytes: 1000 };
  const space = new CatalogSpace(async () => usage, log);
  expect(space.isFull).toBe(false);
  await space.check({});
  await space.check({});
  expect(space.isFull).toBe(true);
  expect(lines).toEqual([expect.stringContaining('99% of etcd')]);
});
