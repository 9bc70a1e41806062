/** Runs the test runner in a copy of the project that has only the given test files. */
import { spawnSync } from 'node:child_process';
import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { copyProgram } from '../../test/support/planted-program.ts';

/** Each file records its starts, and knows whether it runs for the first time. */
const prelude = (name: string) => `
import { spawn, spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { beforeAll, expect, test } from 'vitest';
const isFirst = !readFileSync('starts', 'utf8').includes('${name}');
appendFileSync('starts', '${name} ');
const hang = () => new Promise(() => {});
`;
const timesOutOnce = "test('slow', () => isFirst && hang(), isFirst ? 10 : 60_000);";

async function runAll(files: Record<string, string>) {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-runner-'));
  await copyProgram(folder.path, ['bin', 'tools', 'vitest.config.ts', 'package.json']);
  await writeFile(join(folder.path, 'starts'), '');
  for (const [name, text] of Object.entries(files))
    await writeFile(join(folder.path, `tools/example-${name}.test.ts`), prelude(name) + text);
  const options = { cwd: folder.path, env: { PATH: process.env.PATH }, encoding: 'utf8', timeout: 120_000 } as const;
  const { status, stdout } = spawnSync(process.execPath, ['tools/test/main.ts', 'all', 'example-'], options);
  const starts = (await readFile(join(folder.path, 'starts'), 'utf8')).trim().split(' ');
  const repeated = starts.filter((name, at) => starts.indexOf(name) < at).toSorted();
  return { status, lines: stdout.trim().split('\n'), repeated };
}

test('a system test that times out is repeated, and reported as flaky if it then passes', async () => {
  const { status, lines, repeated } = await runAll({
    'body.ci': timesOutOnce,
    'hook.nightly': "beforeAll(() => isFirst && hang(), isFirst ? 10 : 60_000); test('any', () => {});",
    quiet: "test('prints', () => console.log('chatter')); test('absent', ({ skip }) => skip('no engine'));",
  });
  expect([status, lines.at(-1), repeated]).toEqual([0, '3 passed, 0 failed, 1 skipped', ['body.ci', 'hook.nightly']]);
  expect(lines).toContain('flaky: tools/example-body.ci.test.ts');
  expect(lines).toContain('flaky: tools/example-hook.nightly.test.ts');
  expect(lines).toContain('skipped: tools/example-quiet.test.ts: absent: no engine');
  expect(lines).not.toContain('chatter');
});

test('nothing else is repeated, and nothing is repeated twice', async () => {
  const { status, lines, repeated } = await runAll({
    unit: timesOutOnce,
    'mixed.ci': `${timesOutOnce} test('wrong', () => expect(isFirst).toBe(false));`,
    'poll.ci': "test('lost', () => expect.poll(() => isFirst, { timeout: 10 }).toBe(false));",
    'outlasting.ci': "test('lost', () => expect.poll(() => ({ isFirst })).toMatchObject({ isFirst: false }), 100);",
    'cleanup.ci': "test('wrong', async () => { try { expect(1).toBe(2); } finally { await hang(); } }, 10);",
    'message.ci': "test('wrong', () => { if (isFirst) throw new Error('Test timed out in 10ms.'); });",
    'unloadable.ci': "throw new Error('broken');",
    'always.ci': "test('slow', hang, 10);",
    'vanishing.ci': "test.runIf(isFirst)('slow', hang, 10);",
  });
  expect([status, lines.at(-1), repeated]).toEqual([
    1,
    '0 passed, 10 failed, 0 skipped',
    ['always.ci', 'vanishing.ci'],
  ]);
  expect(lines.filter((line) => line.startsWith('flaky'))).toEqual([]);
});

test('the processes of a file that has timed out are gone when it is repeated', async () => {
  const text = `test('slow', async () => {
    if (!isFirst) return expect.poll(() => isRunning(readFileSync('pid', 'utf8'))).toBe(false);
    appendFileSync('pid', String(spawn('sleep', ['60']).pid));
    await hang();
  }, isFirst ? 10 : 60_000);
  const isRunning = (pid) => /^[^Z]/.test(spawnSync('ps', ['-o', 'stat=', '-p', pid]).stdout);`;
  expect(await runAll({ 'child.ci': text })).toMatchObject({ status: 0, repeated: ['child.ci'] });
});

test('a server that holds its main thread for long fails the file, and the step is reported', async () => {
  const moduleUrl = (path: string) => new URL(`../../src/${path}.ts`, import.meta.url).href;
  const server = `
    import { MetricRegistry } from '${moduleUrl('base/observe/metrics/registry')}';
    import { meterSteps } from '${moduleUrl('server/monitoring/step-meter')}';
    const meter = meterSteps(new MetricRegistry());
    const before = process.threadCpuUsage();
    for (let used = { user: 0, system: 0 }; used.user + used.system < 2.1e6; ) used = process.threadCpuUsage(before);
    setTimeout(() => meter[Symbol.dispose]());`;
  const args = JSON.stringify(['--input-type=module', '-e', server]);
  const { status, lines } = await runAll({ 'held.ci': `test('a', () => void spawnSync(process.execPath, ${args}));` });
  expect([status, lines.at(-2)]).toEqual([1, expect.stringContaining('A server held its main thread for 2.')]);
  expect(lines).toContainEqual(expect.stringMatching(/^ +2\.\d\d s {2}tools\/example-held/));
});

test.each([
  [
    'an unhandled rejection',
    "test('a', () => new Promise((done) => { Promise.reject(new Error()); setImmediate(done); }));",
  ],
  ['a crash of the worker', "test('a', () => process.kill(process.pid, 'SIGKILL'));"],
])('%s fails the run', async (_, text) => {
  expect(await runAll({ 'crash.ci': text })).toMatchObject({ status: 1, repeated: [] });
});
