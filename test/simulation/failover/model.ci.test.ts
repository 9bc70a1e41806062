/** Checks all states of the model in sets.pml with spin (https://spinroot.com). */
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import { whyNotInstalled } from '../../../tools/engines/debian.ts';

const run = promisify(execFile);

async function verify(macros: readonly string[], gccFlags: readonly string[] = []): Promise<string> {
  const cwd = await mkdtemp(join(tmpdir(), 'copyset-model-'));
  onTestFinished(() => rm(cwd, { recursive: true, force: true }));
  await run('spin', [...macros.map((name) => `-D${name}`), '-a', join(import.meta.dirname, 'sets.pml')], { cwd });
  await run('gcc', ['-DSAFETY', ...gccFlags, '-w', '-o', 'pan', 'pan.c'], { cwd });
  return (await run('./pan', { cwd })).stdout;
}

const missing = whyNotInstalled('spin', 'spin') ?? whyNotInstalled('gcc', 'gcc');

describe.skipIf(missing)('the model of failover sets', () => {
  test.each(['NAMES', 'LEASES MOVES', 'NAMES LEASES MOVES EVENTS=2 CLAIMS=2'])(
    'answers from no stale copy with %s',
    async (macros) => {
      const report = await verify(macros.split(' '), ['-O1']);
      expect(report).toContain('errors: 0');
      expect(report).not.toMatch(/not completed|too small/);
    },
  );

  // These histories are short, so a search in breadth finds them at once.
  test.each([
    'LEASES NO_END_OF_LEASE',
    'NO_END_OF_TAKEOVER',
    'NAMES NO_NEW_BUCKETS',
    'NAMES NO_OLD_BUCKETS',
    'NAMES NO_TERM_IN_MEETING',
    'NO_ERASING',
    'NO_COUNT_IN_CLAIM',
    'NO_FENCE_OF_RELEASE',
    'MOVES CLAIMS=2 NO_ENTERING',
  ])('answers from a stale copy with %s', async (macros) =>
    expect(await verify(macros.split(' '), ['-DBFS'])).toContain('assertion violated'),
  );
});
