/**
 * After a failed sync, nobody knows which bytes are durable. The volume, journal or database is therefore replaced and
 * rebuilt from other copies, and clients notice little or nothing.
 */

import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { followAdvice } from '../../support/advice.ts';
import { startDev } from '../../support/dev-process.ts';
import { InjectedFault, whyNoInjection } from '../../support/inject.ts';
import { KnownObjects } from './known-objects.ts';

describe.skipIf(whyNoInjection !== undefined)(`failing system calls (${whyNoInjection ?? 'with strace'})`, () => {
  let folder: string;
  let objects: KnownObjects;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-failed-'));
    objects = await KnownObjects.begin(await startDev(folder));
    await objects.put(20, 100_000);
  });

  afterEach(async () => {
    await objects[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  });

  const inject = (calls: string, what: string, paths: readonly string[]) =>
    InjectedFault.into({ pid: objects.dev.ready.pid, calls, what, paths });

  const volume = (number: number) => objects.dev.ready.volumes[number]?.path as string;

  test("a volume's sync fails once: the volume is retired and its copies are rebuilt elsewhere", async () => {
    {
      await using fault = await inject('fdatasync', 'error=EIO:when=1', await filesIn(volume(1), 'segments', '.seg'));
      await objects.put(20, 100_000);
      expect(fault.injected).toBeGreaterThan(0);
    }
    await objects.waitForStatus(({ volumes }) => volumes[1]?.state === 'retired');
    await objects.waitForRepairs();
    await objects.verify();
    const { volumes } = await objects.dev.status();
    expect(volumes.map(({ state }) => state)).toEqual(['active', 'retired', 'active', 'active']);
    await objects.dev.end();
    objects = objects.on(await startDev(folder));
    await objects.verify();
    expect((await objects.dev.status()).volumes[1]).toMatchObject({ state: 'retired', reason: 'a sync failed' });
  });

  test("a journal's sync fails once: the journal is rebuilt and no request fails", async () => {
    {
      await using fault = await inject('fdatasync', 'error=EIO:when=1', await filesIn(volume(0), 'journal', ''));
      await objects.put(5, 1000);
      // The other journals may have been the majority.
      await expect.poll(() => fault.injected).toBeGreaterThan(0);
    }
    await objects.put(5, 1000);
    await objects.waitForStatus(({ catalog }) => catalog.journals.every(({ state }) => state === 'ok'));
    await objects.verify();
  });

  test("the database's sync fails: it is rebuilt from the journals", async () => {
    {
      const database = join(folder, 'catalog', 'catalog.sqlite');
      // Only one sync fails, because the server ends if the rebuilt database fails too.
      await using fault = await inject('fsync,fdatasync', 'error=EIO:when=1', [database, `${database}-wal`]);
      while (fault.injected === 0) await objects.putWithin(20_000, 1000);
    }
    await objects.waitForStatus(({ state }) => state === 'serving');
    await objects.putWithin(20_000, 1000);
    await objects.verify();
    await expect.poll(() => objects.dev.err).toContain('Restarting the store');
    expect(await readdir(join(folder, 'catalog'))).toContain('catalog.sqlite.damaged');
  });

  test('a volume cannot read what it has: other copies are read, and these are written again', async () => {
    const unreadable = await filesIn(volume(2), 'segments', '.seg');
    await using fault = await inject('pread64', 'error=EIO', unreadable);
    await objects.verify();
    await objects.verify();
    expect(fault.injected).toBeGreaterThan(0);
    await expect.poll(() => objects.dev.err).toContain('Repair scheduled');
    await objects.waitForRepairs();
  });
});

test.skipIf(whyNoInjection !== undefined)(
  'a slow disk is declared slow by design, and another one is drained',
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-slow-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await using objects = await KnownObjects.begin(await startDev(folder, '--volumes', '5', '--warn-after', '1s'));
    const { pid, volumes } = objects.dev.ready;
    const slowVolumes = async () => (await objects.dev.status()).slow?.map(({ volume }) => volume);
    await objects.put(20, 1_000);
    // The last two volumes have no journal.
    for (const [at, choose] of ['--kind', 'drain'].entries()) {
      const { id = '', path = '' } = volumes[3 + at] ?? {};
      const paths = await filesIn(path, 'segments', '.seg');
      await using _slow = await InjectedFault.into({ pid, paths, calls: 'fdatasync', what: 'delay_exit=400000' });
      await expect.poll(() => objects.put(4, 1_000).then(slowVolumes), { timeout: 60_000 }).toEqual([id]);
      await followAdvice('volume.slow', folder, { choose, fill: { KIND: 'archive' } });
    }
    await objects.verify();
  },
);

async function filesIn(path: string, directory: string, suffix: string): Promise<string[]> {
  const names = await readdir(join(path, directory));
  return names.filter((name) => name.endsWith(suffix)).map((name) => join(path, directory, name));
}
