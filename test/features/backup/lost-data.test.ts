/** A restore makes objects readable whose data the store has lost. */

import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { edgeCodec, edgeKey } from '../../../src/store/catalog/records/edge.ts';
import { allVersions, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { cutVersion } from '../../../src/store/object/tensors/cut-later.ts';
import { comparingDuplicates } from '../../../src/store/volume/compare-duplicates.ts';
import type { MemoryVolume } from '../../../src/store/volume/memory/memory-volume.ts';
import { readAll } from '../../support/bodies.ts';
import { deleteBlock } from '../../support/delete-block.ts';
import { safetensorsOf } from '../../support/safetensors.ts';
import { Backups } from './in-memory.ts';

test.each([false, true])('the version was cut at its tensors since (with an edge: %s)', async (hasEdge) => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const model = safetensorsOf(['a', 'b', 'c'].map((name) => ({ name, data: backups.random.bytes(1500) })));
  await backups.put('model', model);
  const snapshot = await backups.backUp();
  const readVersion = async () => present((await collectRecords(context.kv, versionCodec, allVersions))[0], 'it');
  const name = { ...(await readVersion()), bucket: 'runs', bucketId: (await findBucket(context.kv, 'runs')).record.id };
  expect(await cutVersion({ ...context, limits: { ...context.limits, largeTensorBytes: 500 } }, name, {})).toBe(true);
  for (const { address } of await backups.volume.list({ limit: 100 })) await deleteBlock(backups.volume, address);
  const buckets = [await store.headBucket('runs')];
  const edge = { id: '0'.repeat(16), name: 'e', buckets, encryptedSecret: Buffer.of(), createdAtMs: 0 };
  if (hasEdge) await context.kv.commit({ put: [{ key: edgeKey(edge.id), value: edgeCodec.encode(edge) }] });

  expect(await restoreObjects(backups.open(), snapshot, context, {})).toMatchObject({ restored: 1 });
  expect(Buffer.from(await readAll(await store.get('runs', 'model')))).toEqual(model);
  // An edge learns the blocks of a version only once, so it needs a new version.
  expect((await readVersion()).stamp > name.stamp).toBe(hasEdge);
});

test.each(['runs', 'other'])('blocks have damage that no reader has met yet (into %s)', async (into) => {
  const backups = await Backups.start();
  const { store, context } = backups.storage;
  const content = Buffer.from(backups.random.bytes(2000));
  await backups.put('model', content);
  const snapshot = await backups.backUp();
  const volume = backups.volume as MemoryVolume;
  present(backups.storage.registry.get(volume.id), 'the volume').volume = comparingDuplicates(volume);
  for (const { address } of await volume.list({ limit: 100 })) volume.corrupt(address, (stored) => stored.fill(0, -50));

  await restoreObjects(backups.open(), snapshot, context, { bucket: 'runs', into });
  expect(Buffer.from(await readAll(await store.get(into, 'model')))).toEqual(content);
});
