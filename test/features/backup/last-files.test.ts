import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { type RestoreOptions, restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import type { Snapshot } from '../../../src/features/backup/snapshot.ts';
import { bodyOf } from '../../support/bodies.ts';
import { Backups } from './in-memory.ts';

const steps = [800, 900, 1000, 1100];
const filesOf = (step: number) => ['a', 'b', '.metadata'].map((name) => `run/step-${step}/${name}`);

async function save(backups: Backups, keys: readonly string[]) {
  for (const key of keys) await backups.put(key, key.endsWith('/.metadata') ? key : 3000);
}

async function remove({ storage }: Backups, keys: readonly string[]) {
  for (const key of keys) await storage.store.delete('runs', key);
}

async function etagsIn({ storage }: Backups, bucket = 'runs') {
  const { objects } = await storage.store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 100 });
  return new Map(objects.map(({ key, etag }) => [key, etag]));
}

async function start() {
  const backups = await Backups.start();
  await save(backups, steps.flatMap(filesOf));
  return backups;
}

function restore(backups: Backups, snapshot: Snapshot, options: RestoreOptions) {
  return restoreObjects(backups.open(), snapshot, backups.storage.context, { bucket: 'runs', ...options });
}

test.each(['runs', 'other'])('a committed run is intact after a restore into the bucket %s', async (into) => {
  const backups = await start();
  const { store, checkpoints } = backups.storage.services;
  const upload = {
    bucket: 'runs',
    key: 'run/step-1100/parts',
    id: await store.createUpload('runs', 'run/step-1100/parts', { headers: { metadata: {} } }),
  };
  await store.completeUpload(upload, { parts: [await store.putPart(upload, 1, bodyOf(Buffer.alloc(9000, 1)))] });
  for (const step of steps) await checkpoints.commitCheckpoint('runs', { path: `run/step-${step}/`, step });
  const snapshot = await backups.backUp();
  await remove(backups, [...(await etagsIn(backups)).keys()]);
  await store.deleteBucket('runs');
  await restore(backups, snapshot, { into });
  expect(await checkpoints.latestCheckpoint(into, 'run/')).toMatchObject({ checkpoint: { step: 1100 }, warnings: [] });
});

test('a new bucket gets no last file whose shard the backup has lost', async () => {
  const backups = await Backups.start();
  await save(backups, ['run/step-800/a']);
  await backups.backUp();
  const pack = [...(await backups.fileSizes()).keys()].find((name) => name.startsWith('packs/'));
  await save(backups, [...filesOf(800).slice(1), ...filesOf(900)]);
  const snapshot = await backups.backUp();
  await backups.files.delete(present(pack, 'a pack'), {});
  await restore(backups, snapshot, { into: 'other' });
  expect([...(await etagsIn(backups, 'other')).keys()]).toEqual(['run/step-800/b', ...filesOf(900).sort()]);
  await restore(backups, snapshot, { into: 'last', prefix: 'run/step-800/.metadata' });
  expect((await etagsIn(backups, 'last')).has('run/step-800/.metadata')).toBe(true);
});
