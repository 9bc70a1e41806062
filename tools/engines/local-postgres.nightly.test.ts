import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { hasEnded, isFree, kill } from './child.ts';
import { startLocalPostgres } from './local-postgres.ts';
import { whyNoPostgres } from './postgres.ts';

const missing = whyNoPostgres();
if (missing !== undefined) test.skip(`a local PostgreSQL: skipped: ${missing}`);

async function start(directory: string) {
  const server = await startLocalPostgres({ directory, settings: ['fsync=off'] });
  onTestFinished(() => server.stop());
  return server;
}

async function startNew() {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-postgres-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return { directory, server: await start(directory), pidFile: join(directory, 'data/postmaster.pid') };
}

/** Stops the server and leaves a lock file behind that names another process, as it can after a reboot. */
async function leaveLockFile({ server, pidFile }: Awaited<ReturnType<typeof startNew>>, pid: number): Promise<void> {
  const text = await readFile(pidFile, 'utf8');
  await server.stop();
  await writeFile(pidFile, text.replace(/^\d+/, String(pid)));
}

describe.skipIf(missing !== undefined)('a local PostgreSQL', () => {
  test('a server that was left running is stopped', async () => {
    const { directory, server } = await startNew();
    await start(directory);
    expect(await isFree(server.port)).toBe(true);
  });

  test('another program that has the process id of the last server is left alone', async () => {
    const database = await startNew();
    const other = spawn('sleep', ['600'], { cwd: join(database.directory, 'data') });
    onTestFinished(() => kill(other));
    await leaveLockFile(database, Number(other.pid));
    await start(database.directory);
    expect(hasEnded(other)).toBe(false);
  });

  test('the server of another database that has the process id of the last server is left alone', async () => {
    const [database, other] = [await startNew(), await startNew()];
    await leaveLockFile(database, Number.parseInt(await readFile(other.pidFile, 'utf8'), 10));
    await start(database.directory);
    expect(await isFree(other.server.port)).toBe(false);
  });
});
