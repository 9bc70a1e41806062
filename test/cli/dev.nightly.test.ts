import { mkdtemp, readdir, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { CopysetProgram, copyset, type DevProcess, launchDev, startDev, whenReady } from '../support/dev-process.ts';
import { runHere } from '../support/run-command.ts';

let folder: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-dev-'));
});

afterEach(async () => {
  await rm(folder, { recursive: true, force: true });
});

test('prints one line when it is ready, and nothing else', async () => {
  await using dev = await startDev(folder);
  expect(Object.keys(dev.ready)).toEqual([
    'endpoint',
    'admin',
    'console',
    'consoleLink',
    'metrics',
    'accessKeyId',
    'secretAccessKey',
    'pid',
    'volumes',
  ]);
  expect(dev.ready.endpoint).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
  expect(dev.ready.volumes).toHaveLength(4);
  expect(() => process.kill(dev.ready.pid, 0)).not.toThrow();
  await dev.end();
  expect([dev.out.trimEnd().split('\n').length, dev.err]).toEqual([1, '']);
});

test('stops cleanly after SIGTERM and SIGINT, and can be started again, also after kill -9', async () => {
  const identityOf = ({ ready }: DevProcess) => [
    ready.accessKeyId,
    ready.secretAccessKey,
    ready.volumes.map(({ id }) => id).toSorted(),
  ];
  await using first = await startDev(folder);
  expect(await first.end('SIGKILL')).toBeNull();
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGTERM'] as const) {
    await using again = await startDev(folder);
    expect(identityOf(again)).toEqual(identityOf(first));
    expect(await again.end(signal), signal).toBe(0);
  }
});

test('saves its compiled code while it runs, so that it starts quickly after it was killed', async () => {
  const cache = join(folder, 'cache');
  await using _ = await whenReady(
    launchDev(join(folder, 'store'), [], { under: ['env', `NODE_COMPILE_CACHE=${cache}`] }),
  );
  await expect.poll(async () => (await readdir(cache, { recursive: true })).length).toBeGreaterThan(100);
});

test('stops cleanly if a signal arrives twice, as it does from a terminal and npm', async () => {
  const program = launchDev(folder, []);
  await whenReady(program);
  program.signal('SIGINT');
  program.signal('SIGTERM');
  program.signal('SIGINT');
  expect(await program.ended).toBe(0);
});

test('ends after SIGTERM although a library still waits for something', { timeout: 60_000 }, async () => {
  const under = ['env', 'NODE_OPTIONS=--import=data:text/javascript,setInterval(Date,1000)'];
  await using dev = await whenReady(launchDev(folder, [], { under }));
  expect(await dev.end()).toBe(0);
});

test('can be stopped while it waits for journals, and starts when they are back', async () => {
  const dev = await startDev(folder);
  const away = (await dev.status()).catalog.journals.slice(0, 2).map(({ path }) => path);
  await dev.end();
  for (const path of away) await rename(path, `${path}-away`);
  const program = launchDev(folder, []);
  await expect.poll(() => program.err).toContain('Startup blocked');
  expect((await runHere('status', '--dir', folder)).err).toContain('is still starting');
  const before = performance.now();
  program.signal('SIGTERM');
  expect(await program.ended).toBe(0);
  expect(performance.now() - before).toBeLessThan(2_000);
  expect([program.out, program.err]).toEqual(['', expect.stringContaining('stopped before the store was ready')]);
  for (const path of away) await rename(`${path}-away`, path);
  await using again = await startDev(folder);
  expect((await again.status()).problems).toEqual([]);
});

test('creates the requested number of volumes and copies; M is 3, or N if that is less', async () => {
  await using dev = await startDev(folder, '--volumes', '2');
  expect(dev.ready.volumes).toHaveLength(2);
  expect(await dev.status()).toMatchObject({ copies: 2, writeQuorum: 2, state: 'serving' });
});

test('keeps the number of copies it was created with', async () => {
  await using dev = await startDev(folder, '--replicas', '2');
  expect(await dev.end()).toBe(0);
  const other = await copyset('dev', '--json', '--listen', '127.0.0.1:0', '--dir', folder, '--replicas', '1');
  expect([other.code, other.out]).toEqual([2, '']);
  expect(other.err).toContain('this store was created with 2 copies');
  await using again = await startDev(folder);
  expect(await again.status()).toMatchObject({ copies: 2 });
});

test('the error names a path that cannot be a directory', async () => {
  const file = join(folder, 'file');
  await writeFile(file, '');
  for (const path of [file, join(file, 'store')]) {
    const { code, out, err } = await copyset('dev', '--json', '--listen', '127.0.0.1:0', '--dir', path);
    expect([code, out, JSON.parse(err)]).toMatchObject([2, '', { error: { code: 'request.invalid' } }]);
    expect(err).toContain(path);
  }
});

describe('with default settings', () => {
  let directory: string;
  let dev: DevProcess;

  beforeAll(async () => {
    const parent = await mkdtemp(join(tmpdir(), 'copyset-dev-'));
    directory = join(parent, 'store');
    dev = await startDev(directory);
    return async () => {
      await dev.end('SIGKILL');
      await rm(parent, { recursive: true });
    };
  });

  test('uses sendfile', async () => {
    expect(await dev.status()).toMatchObject({
      front: { lacksSendfile: false },
    });
    expect((await fetch(dev.ready.endpoint)).status).toBe(403);
  });

  test('other users cannot read its directory', async () => {
    expect((await stat(directory)).mode & 0o777).toBe(0o700);
    for (const { path } of dev.ready.volumes) expect((await stat(path)).mode & 0o777).toBe(0o700);
    const secrets = (await readdir(directory)).filter((name) => /key/.test(name));
    expect(secrets).not.toEqual([]);
    for (const name of secrets) expect((await stat(join(directory, name))).mode & 0o777).toBe(0o600);
  });

  test('a second process for the same directory is rejected', async () => {
    const second = await copyset('dev', '--json', '--listen', '127.0.0.1:0', '--dir', directory);
    expect([second.code, second.out]).toEqual([2, '']);
    expect(second.err).toContain('another process uses this directory');
    expect(await dev.status()).toMatchObject({ state: 'serving' });
  });

  test('the error names a port that is in use', async () => {
    const listen = new URL(dev.ready.endpoint).host;
    const second = await copyset('dev', '--dir', join(folder, 'other'), '--listen', listen);
    expect([second.code, second.out]).toEqual([2, '']);
    expect(second.err).toContain(listen);
  });
});

test('listens on an IPv6 address and any free port', async () => {
  await using dev = await startDev(folder, '--listen', '[::1]:0', '--metrics-listen', '[::1]:0');
  expect(dev.ready.endpoint).toMatch(/^http:\/\/\[::1\]:\d+$/);
  expect((await fetch(dev.ready.endpoint)).status).toBe(403);
  expect((await fetch(new URL('/readyz', dev.ready.metrics))).status).toBe(200);
});

test('prints the endpoint, the keys and example commands to a terminal', async () => {
  const program = new CopysetProgram(['dev', '--dir', folder, '--listen', '127.0.0.1:0']);
  await program.printed('Ctrl-C');
  program.signal('SIGINT');
  expect(await program.ended).toBe(0);
  expect(program.out).toMatch(/export AWS_ENDPOINT_URL=http:\/\/127\.0\.0\.1:\d+ .*AWS_ACCESS_KEY_ID=\w+ /);
  expect(program.out).toContain('aws s3 mb s3://');
});
