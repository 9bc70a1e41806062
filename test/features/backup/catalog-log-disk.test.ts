/** A site of one node chooses the disk for its copy of the catalog and for the log. */
import { existsSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { LogKeeper } from '../../../src/features/backup/catalog-copy/keep-log.ts';
import { prepareCopy } from '../../../src/features/backup/catalog-copy/location.ts';
import { type Follow, LogGate } from '../../../src/features/backup/catalog-copy/log-writer.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';

const otherDisk = '/dev/shm';
const rootSecret = 'the root secret';

test.skipIf(!existsSync(otherDisk))('the log leaves a full disk for another one, and stays there', async () => {
  await using stack = new AsyncDisposableStack();
  const folderIn = async (parent: string) => stack.use(await mkdtempDisposable(join(parent, 'copyset-log-'))).path;
  const workDir = await folderIn(tmpdir());
  const { registry, context } = await startMemoryStorage({ volumes: 3 });
  const { kv } = context;
  const volumes = registry.all();
  for (const [addedAtMs, { entry, volume }] of volumes.entries()) {
    const path = await folderIn(addedAtMs === 0 ? tmpdir() : otherDisk);
    registry.set({ ...entry, path, addedAtMs }, volume);
    const repository = await prepareCopy(entry.id, { url: path, rootSecret, workDir }, {});
    await createSnapshot(repository, { ...context, storeId: 'store' }, { scope: 'catalog' });
    await repository.close();
  }
  const follow: Follow = async (after, onChange, call) => {
    for (let last = after; ; await clock.sleep(1, call))
      for (const change of await kv.changes(last, 100)) {
        await onChange(change);
        last = change.revision;
      }
  };
  const etcd = { gate: new LogGate(), follow, hasSoleVoter: () => true, isOnlyNode: () => true };
  const own = { kv, registry, directory: workDir, workDir, isCatalogOld: () => false, rootSecret: () => rootSecret };
  const logs = stack.adopt(new LogKeeper({ ...etcd, ...own, clock, log }), (keeper) => keeper.stop());
  const diskOfLog = async (...full: number[]) => {
    for (const [at, volume] of volumes.entries()) volume.isFull = full.includes(at);
    await logs.round({});
    return volumes.findIndex(({ entry }) => logs.hasEveryCommit(entry.id));
  };
  expect(await diskOfLog()).toBe(1);
  expect(await diskOfLog(1)).toBe(2);
  expect(await diskOfLog()).toBe(2);
  expect(await diskOfLog(1, 2)).toBe(-1);
});
