/** Recognizes a volume whose S3 endpoint is this store, whatever proxy or host name leads there. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { bucketCodec, bucketKey } from '../../catalog/records/bucket.ts';
import { versionsOf } from '../../catalog/records/version.ts';
import { readRecord } from '../../catalog/stored.ts';
import type { Kv } from '../../kv/kv.ts';
import { ownerObjectOf } from './s3-location.ts';

/**
 * Identifies the newest version that this store has of the owner file of the volume at `path`, if it has one. Opening
 * a volume writes that file, so the result changes then if the volume is inside this store.
 */
export async function ownerFileInStore(kv: Kv, path: string, call: CallOptions): Promise<string | undefined> {
  if (!path.startsWith('s3://')) return undefined;
  const { bucket, key } = await ownerObjectOf(path);
  const stored = await readRecord(kv, bucketCodec, bucketKey(bucket), call);
  if (stored === undefined) return undefined;
  const [newest] = (await kv.range({ ...versionsOf(stored.record.id, key), limit: 1 }, call)).entries;
  return newest && hex(newest.key);
}
