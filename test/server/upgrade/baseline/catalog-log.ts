/** A copy of the catalog on a disk, with the log that a sole voter keeps beside it. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeId } from '../../../../src/contracts/storage/ids.ts';
import { logPlaceOf, prepareCopy } from '../../../../src/features/backup/catalog-copy/location.ts';
import { LogFile } from '../../../../src/features/backup/catalog-copy/log-file.ts';
import { createSnapshot } from '../../../../src/features/backup/create-snapshot.ts';
import { startMemoryStorage } from '../../../support/memory-storage.ts';

export const rootSecret = 'the root secret of the example';
export const lastFrameMs = Date.UTC(2100, 0, 1);

/** The snapshot has the buckets `kept` and `deleted`. The log deletes the second, and then creates `logged`. */
export async function makeCatalogLog(url: string): Promise<void> {
  const { store, context } = await startMemoryStorage({ volumes: 3 });
  for (const name of ['kept', 'deleted']) await store.createBucket(name);
  const place = { url, rootSecret, workDir: join(url, 'work') };
  const repository = await prepareCopy('0123456789abcdef' as VolumeId, place, {});
  const { snapshot } = await createSnapshot(repository, { ...context, storeId: 'example' }, { scope: 'catalog' });
  await repository.close();
  await rm(place.workDir, { recursive: true, force: true });
  const file = await LogFile.create(logPlaceOf(place), snapshot.id, {});
  const append = async (atMs: number, change: () => Promise<unknown>) => {
    const { revision } = await context.kv.status();
    await change();
    await file.append({ atMs, changes: await context.kv.changes(revision, 100) }, {});
  };
  await append(0, () => store.deleteBucket('deleted'));
  await append(lastFrameMs, () => store.createBucket('logged'));
  await file.close();
}
