import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { safetensorsOf } from '../../../../test/support/safetensors.ts';
import { findBucket } from '../../catalog/buckets.ts';
import { versionCodec, versionKey, versionsIn } from '../../catalog/records/version.ts';
import { collectRecords } from '../../catalog/stored.ts';
import { Layouts } from '../../replica/layouts.ts';
import type { ServiceDependencies } from '../service-dependencies.ts';
import { localityService } from './locality-service.ts';

test('a page ends after many blocks, also if the objects are small', async () => {
  const storage = await startMemoryStorage({ volumes: 3, limits: { largeTensorBytes: 4 } });
  const { store, context } = storage;
  await store.createBucket('models');
  const file = safetensorsOf(Array.from({ length: 1_000 }, (_, at) => ({ name: `t${at}`, data: Buffer.alloc(4) })));
  await store.put('models', 'a', { headers: { metadata: {} }, body: bodyOf(file) });
  // Copying the record is much faster than copying the object.
  const { id } = (await findBucket(context.kv, 'models')).record;
  const copies = (await collectRecords(context.kv, versionCodec, versionsIn(id))).flatMap((record) =>
    Array.from({ length: 79 }, (_, at) => ({ ...record, key: `b${10 + at}` })),
  );
  await context.kv.commit({
    put: copies.map((copy) => ({ key: versionKey(id, copy), value: versionCodec.encode(copy) })),
  });
  const deps = { storage: { ...storage, layouts: new Layouts(context.kv) }, endpoint: () => 'http://store' };
  const service = localityService(deps as unknown as ServiceDependencies);
  const first = await service.locateObjects({ bucket: 'models', prefix: '' });
  const second = await service.locateObjects({ bucket: 'models', prefix: '', after: first.next });
  expect([first.objects.length, second.objects.length, second.next]).toEqual([72, 8, undefined]);
});
