/** Checks all states of the model in roles.pml with spin (https://spinroot.com). */
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import { whyNotInstalled } from '../../../tools/engines/debian.ts';

const run = promisify(execFile);

async function verify(...macros: readonly string[]): Promise<string> {
  const cwd = await mkdtemp(join(tmpdir(), 'copyset-model-'));
  onTestFinished(() => rm(cwd, { recursive: true, force: true }));
  await run('spin', [...macros.map((name) => `-D${name}`), '-a', join(import.meta.dirname, 'roles.pml')], { cwd });
  await run('gcc', ['-DSAFETY', '-w', '-o', 'pan', 'pan.c'], { cwd });
  return (await run('./pan', { cwd })).stdout;
}

describe.skipIf(whyNotInstalled('spin', 'spin') ?? whyNotInstalled('gcc', 'gcc'))('the model of the roles', () => {
  test('loses no write that was acknowledged or read', async () => {
    const report = await verify();
    expect(report).toContain('errors: 0');
    expect(report).not.toMatch(/not completed|too small/);
  });

  test.each(['NO_ERASING', 'NO_COUNT_IN_CLAIM', 'NO_CONFIRMED_ROLES', 'NO_CONFIRMED_READS'])(
    'loses a write with %s',
    async (macro) => expect(await verify(macro)).toContain('assertion violated'),
  );
});
