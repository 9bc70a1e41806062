/** Every code of `status` needs a test that causes the problem, applies the remedy, and sees the problem end. */
import { globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { issueCodes } from '../../../src/contracts/admin/issue-codes.ts';
import { root } from '../../../tools/process.ts';

const tests = globSync('{src,test}/**/*.test.ts', { cwd: root }).map((path) => readFileSync(root + path, 'utf8'));

function codesPassedTo(helper: string): ReadonlySet<string | undefined> {
  const call = new RegExp(`\\b${helper}\\(\\s*'([^']+)'`, 'g');
  return new Set(tests.flatMap((text) => [...text.matchAll(call)].map(([, code]) => code)));
}

test('every code has a test of its remedy, which runs the command if the remedy names one', () => {
  const [pasted, byHand] = [codesPassedTo('followAdvice'), codesPassedTo('remedyByHand')];
  const lacking = Object.entries(issueCodes).flatMap(([code, { remedy }]) => {
    if (pasted.has(code)) return [];
    if (remedy.includes('`')) return `${code} needs a test with followAdvice`;
    return byHand.has(code) ? [] : `${code} needs a test with remedyByHand`;
  });
  expect(lacking).toEqual([]);
});
