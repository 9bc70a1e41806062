import { spawnSync } from 'node:child_process';
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';

function runScript(script: string) {
  const options = { cwd: import.meta.dirname, encoding: 'utf8', timeout: 120_000 } as const;
  return spawnSync(process.execPath, ['--input-type=module', '--eval', script], options);
}

test('an endless loop is ended, and its function is named', async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-watchdog-'));
  const file = join(folder.path, 'crash.txt');
  const { signal } = runScript(`
    import { watchForEndlessLoop } from './watchdog.ts';
    watchForEndlessLoop(${JSON.stringify(file)}, 0.3);
    (function spin() { for (;;); })();`);
  expect(signal).toBe('SIGKILL');
  expect(await readFile(file, 'utf8')).toContain('at spin');
});

test.for([
  ['a child process', "(await import('node:child_process')).spawn('true')"],
  ['the thread pool', "await realAccess('/')"],
])('the use of %s ends a simulation, even if the error is caught', ([, code]) => {
  const { status, stderr } = runScript(`
    import { access as realAccess } from 'node:fs/promises';
    import { installPlatform } from './install.ts';
    await installPlatform({ seed: 1, folder: '/logs' });
    try { ${code}; } catch {}`);
  expect(stderr).toContain('is not simulated');
  expect(status).toBe(1);
});
