/** What the features outside the store do with a fragment that is wrong although its checksums are valid. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import { parseCode } from '../../../src/contracts/storage/erasure-code.ts';
import { createSnapshot } from '../../../src/features/backup/create-snapshot.ts';
import { objectCopies } from '../../../src/store/admin/buckets/copies.ts';
import { scanRepairQueue } from '../../../src/store/catalog/repair-queue.ts';
import { classWithCode } from '../../../src/store/replica/coded-classes.ts';
import { Backups } from '../../features/backup/in-memory.ts';
import { bodyOf } from '../../support/bodies.ts';
import { forgeFirstFragment } from '../../support/forged-object.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';

const path = { bucket: 'models', key: 'weights' };

async function startWithWrongFragment() {
  const storage = await startMemoryStorage({ volumes: 4 });
  const classId = await classWithCode(storage.kv, { code: parseCode('2+2') }, {});
  await storage.store.createBucket(path.bucket, { classId });
  await storage.store.put(path.bucket, path.key, {
    body: bodyOf(seededRandom(1).bytes(1000)),
    headers: { metadata: {} },
  });
  await forgeFirstFragment(storage, path);
  return { ...storage, layouts: storage.repair.layouts };
}

test('`object verify` names it, and queues the block', async () => {
  const storage = await startWithWrongFragment();
  const [block] = await Array.fromAsync(objectCopies(storage, path, { read: true }));
  expect(block?.copies.map(({ state }) => state)).toEqual(['damaged', 'good', 'good', 'good']);
  expect(await Array.fromAsync(scanRepairQueue(storage.kv))).toHaveLength(1);
});

test('a backup decodes the block without it, and queues the block', async () => {
  const storage = await startWithWrongFragment();
  const { repository } = await Backups.start();
  const made = await createSnapshot(repository, { ...storage.context, storeId: 'coded' }, { scope: 'store' });
  expect(JSON.stringify(made)).not.toContain('the store cannot read its data');
  expect(storage.repair.read.coding.counts.decodedReads).toBe(1);
  await storage.settle();
  expect(await Array.fromAsync(scanRepairQueue(storage.kv))).toHaveLength(1);
});
