/** A second base can fill the volume that holds a copy of the catalog. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { equalBytes, utf8 } from '../../../src/base/bytes.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { CatalogCopies } from '../../../src/features/backup/catalog-copy/copies.ts';
import { prepareCopy } from '../../../src/features/backup/catalog-copy/location.ts';
import { createSnapshot, renewBase } from '../../../src/features/backup/create-snapshot.ts';
import { repositoryKey } from '../../../src/features/backup/repository-record.ts';
import { withCommit } from '../../../src/store/kv/kv.ts';
import { Backups, secret } from './in-memory.ts';

async function startWithCopy() {
  const { source, storage, volume } = await Backups.start();
  const { registry } = storage;
  const path = mkdtempSync(join(tmpdir(), 'copyset-copy-'));
  const { entry } = present(registry.all()[0], 'the volume');
  const repository = await prepareCopy(entry.id, { url: path, rootSecret: secret, workDir: join(path, 'test') }, {});
  onTestFinished(async () => {
    await repository.close();
    rmSync(path, { recursive: true });
  });
  await createSnapshot(repository, source, { scope: 'catalog' });
  const runOnFullVolume = async (onWriteAccess?: () => Promise<void>) => {
    const kv = withCommit(source.kv, async (commit, call) => {
      if (commit.put?.some(({ key }) => equalBytes(key, repositoryKey(repository.files.url)))) await onWriteAccess?.();
      return source.kv.commit(commit, call);
    });
    registry.set({ ...entry, path }, volume).isFull = true;
    const copies = new CatalogCopies({
      source: { ...source, kv },
      registry,
      history: { isOld: false, guardPass: async () => async () => undefined },
      isCoordinator: () => true,
      rootSecret: () => secret,
      usesDisks: true,
      periodMs: 100,
      workDir: join(path, 'server'),
      clock,
      log,
      runner: new JobRunner({ clock, log, facts: { isCoordinator: () => true, isCatalogOld: () => false } }),
    });
    try {
      await expect.poll(() => copies.status(), { timeout: 20_000 }).toMatchObject([{ failure: 'the volume is full' }]);
    } finally {
      await copies.stop();
    }
  };
  const newestSegments = async () => {
    const { segments } = present((await repository.snapshots()).snapshots.at(-1), 'a snapshot');
    return segments.map((id) => `catalog/${id}`).sort();
  };
  const storedSegments = async () => [...(await repository.documents.list('catalog', {})).keys()].sort();
  const renew = () => renewBase(repository, source, { periodMs: 60_000, update: (add) => add() });
  return { repository, renew, runOnFullVolume, newestSegments, storedSegments };
}

test('a full volume gets back the space of a replaced base and of an unfinished one', async () => {
  const { repository, renew, runOnFullVolume, newestSegments, storedSegments } = await startWithCopy();
  await renew();
  await repository.documents.write(`catalog/${repository.newId()}`, utf8('left by a crash'), {});
  const needed = await newestSegments();
  await runOnFullVolume();
  expect(await storedSegments()).toEqual(needed);
});

test('a full volume keeps the replaced base if the new one is damaged', async () => {
  const { repository, renew, runOnFullVolume, newestSegments, storedSegments } = await startWithCopy();
  const old = await newestSegments();
  await renew();
  for (const name of await newestSegments()) await repository.documents.delete(name, {});
  await runOnFullVolume();
  expect(await storedSegments()).toEqual(old);
});

test('a full volume loses no segment if its newest snapshot cannot be read a second time', async () => {
  const { repository, renew, runOnFullVolume, storedSegments } = await startWithCopy();
  await renew();
  const before = await storedSegments();
  const { id } = present((await repository.snapshots()).snapshots.at(-1), 'a snapshot');
  await runOnFullVolume(async () => {
    for (const copy of [1, 2]) await repository.files.put(`snapshots/${id}.${copy}`, [utf8('misread')], {});
  });
  expect(await storedSegments()).toEqual(before);
});
