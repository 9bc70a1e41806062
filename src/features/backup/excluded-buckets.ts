/** Recognizes the records of the buckets that a backup leaves out. */
import type { CallOptions } from '../../base/async/abort.ts';
import { equalBytes } from '../../base/bytes.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { allVersions, bucketOfVersion } from '../../store/catalog/records/version.ts';
import { readRecord } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import type { ChangedRecord } from './snapshot.ts';

export class ExcludedBuckets {
  /** The names are sorted, so that two lists can be compared. */
  readonly names: readonly string[];
  readonly #kv: Kv;
  readonly #keys: readonly Uint8Array[];
  readonly #ids = new Set<BucketId>();

  constructor(kv: Kv, names: readonly string[]) {
    this.names = [...new Set(names)].sort();
    this.#kv = kv;
    this.#keys = this.names.map((name) => Uint8Array.from(bucketKey(name)));
  }

  /**
   * Returns the other records. The names are looked up anew, because a bucket can be created at any time. If it has
   * been deleted again, its versions pass, and so do the changes that have deleted them.
   */
  async leaveOut(records: readonly ChangedRecord[], options: CallOptions): Promise<readonly ChangedRecord[]> {
    if (this.names.length === 0 || records.length === 0) return records;
    const buckets = await Promise.all(this.#keys.map((key) => readRecord(this.#kv, bucketCodec, key, options)));
    for (const bucket of buckets) if (bucket !== undefined) this.#ids.add(bucket.record.id);
    return records.filter(({ key }) =>
      key[0] === allVersions.from[0]
        ? !this.#ids.has(bucketOfVersion(key))
        : !this.#keys.some((each) => equalBytes(each, key)),
    );
  }
}
