/** Removes the records that stay behind if a process stops while it deletes their bucket or their volume. */
import type { CallOptions } from '../../base/async/abort.ts';
import { hex } from '../../base/bytes.ts';
import { type BucketId, idBytes } from '../../contracts/storage/ids.ts';
import { listBuckets } from '../catalog/buckets.ts';
import { idKey, keyOf, rangeOf } from '../catalog/codec.ts';
import { removeOrphanPositions } from '../catalog/positions.ts';
import { absenceCheck, absent, deleteRange, scanPages } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';

export async function removeOrphanRecords(kv: Kv, call: CallOptions): Promise<void> {
  await removeOrphanPositions(kv, call);
  await removeOrphanCounts(kv, call);
  // Without its record, a copy of the catalog is only renewed sooner, so this needs no confirmation.
  for await (const page of scanPages(kv, rangeOf('catalogCopy'), call)) {
    for (const { key } of page) {
      const volume = keyOf('volume', key.subarray(1));
      if ((await kv.get(volume, call)) === undefined)
        await kv.commit({ expect: [absent(volume)], delete: [key] }, call);
    }
  }
}

async function removeOrphanCounts(kv: Kv, call: CallOptions): Promise<void> {
  const known = new Set((await listBuckets(kv, call)).map(({ id }) => id));
  const isDeleted = absenceCheck(kv, () => listBuckets(kv, call), call);
  const all = rangeOf('contentCount');
  for (let { from } = all; ;) {
    const [first] = (await kv.range({ from, to: all.to, limit: 1 }, call)).entries;
    if (first === undefined) return;
    const id = hex(first.key.subarray(1, 1 + idBytes)) as BucketId;
    const range = rangeOf('contentCount', idKey(id));
    if (!known.has(id) && (await isDeleted(id))) await deleteRange(kv, range, [], call);
    from = range.to;
  }
}
