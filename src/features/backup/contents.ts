/** Lists what a snapshot contains. Like `copyset ls`, it leaves out old versions and deleted objects. */

import type { CallOptions } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { type BucketRecord, bucketRange } from '../../store/catalog/records/bucket.ts';
import { Records } from './records.ts';
import type { Repository } from './repository.ts';
import { chooseBuckets, savedVersions } from './restore-objects.ts';
import type { Snapshot } from './snapshot.ts';

export type SavedBucket = { readonly bucket: string; readonly objects: number; readonly bytes: number };
export type SavedObject = { readonly key: string; readonly bytes: number; readonly modifiedAtMs: number };

export type ObjectListing = {
  readonly bucket: string;
  readonly prefix: string;
  /** Gets the objects in the order of their keys. */
  readonly onPage: (objects: readonly SavedObject[]) => void;
};

const objectsPerPage = 1_000;
const maxRememberedSnapshots = 32;
const maxWaitingLoads = 16;

/**
 * Finding the names reads all segments of a snapshot, and read-only keys may ask for them. A snapshot never changes.
 */
export class SavedBucketNames {
  readonly #bySnapshot = new BoundedMap<string, readonly string[]>(maxRememberedSnapshots);
  readonly #loads = new Semaphore("listings of a snapshot's buckets", 1, maxWaitingLoads);

  async of(repository: Repository, snapshot: Snapshot, options: CallOptions): Promise<readonly string[]> {
    // An earlier caller may load the same snapshot while this one waits.
    const load = async () => this.#bySnapshot.get(snapshot.id) ?? (await this.#load(repository, snapshot, options));
    return this.#bySnapshot.get(snapshot.id) ?? (await this.#loads.use(1, load, options));
  }

  async #load(repository: Repository, snapshot: Snapshot, options: CallOptions): Promise<readonly string[]> {
    using records = new Records(repository);
    await records.load(snapshot, { ...options, only: bucketRange });
    const names = (await chooseBuckets(records, options)).map(({ name }) => name);
    this.#bySnapshot.set(snapshot.id, names);
    return names;
  }
}

export async function listSavedBuckets(repository: Repository, snapshot: Snapshot, options: CallOptions) {
  using records = new Records(repository);
  await records.load(snapshot, options);
  const buckets: SavedBucket[] = [];
  for (const saved of await chooseBuckets(records, options)) {
    const total = { bucket: saved.name, objects: 0, bytes: 0 };
    for await (const { bytes } of objectsOf(records, saved, options)) {
      total.objects += 1;
      total.bytes += bytes;
    }
    buckets.push(total);
  }
  return buckets;
}

/** Rejects with `not_found` if the snapshot has no such bucket. */
export async function listSavedObjects(
  repository: Repository,
  snapshot: Snapshot,
  { onPage, ...options }: ObjectListing & CallOptions,
): Promise<void> {
  using records = new Records(repository);
  await records.load(snapshot, options);
  const page: SavedObject[] = [];
  for (const saved of await chooseBuckets(records, options))
    for await (const object of objectsOf(records, saved, options))
      if (page.push(object) === objectsPerPage) onPage(page.splice(0));
  if (page.length > 0) onPage(page);
}

async function* objectsOf(
  records: Records,
  bucket: BucketRecord,
  options: CallOptions & { readonly prefix?: string },
): AsyncGenerator<SavedObject> {
  for await (const { version, isCurrent } of savedVersions(records, bucket, options)) {
    const { key, bytes, modifiedAtMs, isDeleteMarker } = version;
    if (isCurrent && !isDeleteMarker) yield { key, bytes, modifiedAtMs };
  }
}
