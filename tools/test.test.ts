import { existsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { root } from './process.ts';
import { notQuick } from './quick-tests.ts';
import { countReport } from './test.ts';
import { budgetTable } from './time-budgets.ts';

const file = (status: string, ...statuses: string[]) => ({
  name: 'some.test.ts',
  status,
  assertionResults: statuses.map((each, at) => ({ status: each, fullName: `test ${at}` })),
});

test('passed, failed and skipped tests are counted', () => {
  const report = { testResults: [file('passed', 'passed', 'skipped'), file('failed', 'failed', 'passed')] };
  expect(countReport(report, 1)).toEqual({ passed: 2, failed: 1, skipped: ['test 1'] });
});

test('a file that could not be loaded counts as failed', () => {
  expect(countReport({ testResults: [file('failed')] }, 1).failed).toBe(1);
});

test('an error outside of every test counts as failed', () => {
  expect(countReport({ testResults: [file('passed', 'passed')] }, 1).failed).toBe(1);
});

test('an area that takes too long is reported', () => {
  const table = budgetTable([
    { path: 'test/api/s3/stock-clients/a.test.ts', ms: 1_800_000 },
    { path: 'src/base/b.test.ts', ms: 60_000 },
  ]);
  expect(table).toMatch(/clients and packages \| 30.0 \| \d+, exceeded/);
  expect(table).toMatch(/everything else \| 1.0 \| \d+ \|/);
});

test('the files that `npm test` leaves out exist', () => {
  expect(notQuick.filter((file) => !existsSync(root + file))).toEqual([]);
});
