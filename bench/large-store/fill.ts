/** Uploads a few thousand objects, and multiplies their records through the catalog's codecs. */
import { randomBytes } from 'node:crypto';
import { present } from '../../src/base/assert.ts';
import { mapBounded } from '../../src/base/async/promises.ts';
import type { BucketId } from '../../src/contracts/storage/ids.ts';
import { findBucket } from '../../src/store/catalog/buckets.ts';
import { versionCodec, versionsIn } from '../../src/store/catalog/records/version.ts';
import {
  allVolumePositions,
  volumePositionCodec,
  volumePositionKey,
} from '../../src/store/catalog/records/volume-position.ts';
import { collectRecords, firstRecord } from '../../src/store/catalog/stored.ts';
import { trashBlocks } from '../../src/store/catalog/trash.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { commitAll, fillCatalog, keptCommits, multiplier } from '../../test/support/fill-catalog.ts';
import { formatWhole } from '../../test/support/statistics.ts';
import { until } from '../../test/support/until.ts';
import { bucket } from '../load/endpoint.ts';
import { bulkLoad } from './bulk-load.ts';
import type { Store } from './store.ts';

export const objectBytes = 4096;
const realObjects = 2_000;
const writers = 16;

/** Fills a running store, and leaves it stopped. */
export async function fill(store: Store, objects: number, signal: AbortSignal): Promise<void> {
  using client = store.client();
  await client.createBucket(bucket);
  const keys = ['garbage', ...Array.from({ length: realObjects }, (_, at) => `real/${at}`)];
  await mapBounded(keys, writers, (key) => client.put(bucket, key, randomBytes(objectBytes)));
  const catalog = await store.openCatalog();
  try {
    const { id } = (await findBucket(catalog.kv, bucket)).record;
    if (store.kind === 'postgres') await multiplyInPostgres(store, catalog.kv, { bucketId: id, objects }, signal);
    else await fillCatalog(catalog.kv, { bucket, objects }, signal);
    if (store.kind === 'etcd') await untilCatalogIsCopied(store, signal);
    else await advanceVolumePositions(catalog.kv);
    await leaveGarbage(catalog.kv, id);
  } finally {
    await catalog.close();
  }
  await store.stop();
}

/** Only the objects that the change log would still have go through the driver. */
async function multiplyInPostgres(
  store: Store,
  kv: Kv,
  { bucketId, objects }: { readonly bucketId: BucketId; readonly objects: number },
  signal: AbortSignal,
): Promise<void> {
  const putOf = await multiplier(kv, bucketId);
  const loaded = Math.max(0, objects - keptCommits * kv.limits.maxOpsPerCommit);
  await kv.trim(1, { signal });
  console.error(`Loading ${formatWhole(loaded)} objects in bulk.`);
  await bulkLoad(await store.postgresUrl(), loaded, putOf, signal);
  await commitAll(kv, (number) => putOf(loaded + number), objects - loaded, signal);
}

/** A store that has grown slowly has a current copy of its catalog. Writing that copy must not count for other jobs. */
async function untilCatalogIsCopied(store: Store, signal: AbortSignal): Promise<void> {
  const filledAtMs = Date.now();
  const isCopied = async () => {
    const { catalogCopies = [] } = await store.admin.status({}, { signal });
    return catalogCopies.every(({ ageMs }) => ageMs !== undefined && Date.now() - ageMs > filledAtMs);
  };
  await until('the copy of the catalog', isCopied, { withinMs: 45 * 60_000, pollMs: 5_000 });
  console.error(`The catalog's copy was current after ${formatWhole((Date.now() - filledAtMs) / 1000)} s.`);
}

/** A server that has missed more than the log holds would search the catalog for lost blocks beside the collection. */
async function advanceVolumePositions(kv: Kv): Promise<void> {
  const { revision } = await kv.status();
  const put = (await collectRecords(kv, volumePositionCodec, allVolumePositions)).map((position) => ({
    key: volumePositionKey(position.volume),
    value: volumePositionCodec.encode({ ...position, revision }),
  }));
  await kv.commit({ put });
}

/** A collection verifies the whole catalog only if it has a block to delete, and that is the costly case. */
async function leaveGarbage(kv: Kv, bucketId: BucketId): Promise<void> {
  const { key, record } = present(await firstRecord(kv, versionCodec, versionsIn(bucketId, 'garbage')), 'the garbage');
  await kv.commit({ delete: [key] });
  const blocks = record.blocks.map(({ name }) => ({ name, classId: record.classId }));
  await trashBlocks(kv, blocks, Date.now());
}
