/**
 * Protects blocks from late deletes. An unconfirmed DELETE request may still reach the endpoint and remove a block that
 * has been stored again in the meantime. The endpoint cannot prevent this, so such a block is not stored on this volume
 * until the request's signature has expired. A marker object is written before each DELETE, so that the next owner of
 * the volume knows about the request too.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import { addressKey, type BlockAddress } from '../../../contracts/storage/block-address.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { Owner } from './owner.ts';
import { blockObject, deletesFolder, pathIn, type VolumePlace } from './place.ts';

/** S3 accepts a signature for 15 minutes, also from a clock that is up to 15 minutes ahead. */
const signatureLifetimeMs = 30 * 60_000;
/** Once a marker is this old, its DELETE has certainly expired, even allowing for retries and clock skew. */
const markerLifetimeMs = 60 * 60_000;

type Dependencies = {
  readonly place: VolumePlace;
  readonly owner: Owner;
  readonly clock: Clock;
  readonly random: Random;
};

export class LateDeletes {
  readonly #deps: Dependencies;
  /** For each `addressKey`, the monotonic time until which a DELETE may still arrive. The earliest time comes first. */
  readonly #expectedUntilMs = new Map<string, number>();

  /** Reads the markers of previous owners and removes the expired markers. Call this after taking the lease. */
  static async open(deps: Dependencies, options: CallOptions): Promise<LateDeletes> {
    const { place, clock } = deps;
    const deletes = new LateDeletes(deps);
    const { bucket, key: prefix } = pathIn(place, deletesFolder);
    for await (const { objects } of place.client.list(bucket, { prefix }, options)) {
      const old: { key: string }[] = [];
      for (const { key, modifiedAtMs } of objects) {
        if (clock.wallMs() - modifiedAtMs > markerLifetimeMs) old.push({ key });
        else deletes.#expect(key.slice(prefix.length, key.lastIndexOf('-')));
      }
      if (old.length > 0) await place.client.deleteObjects(bucket, old, options).catch(throwIfBug);
    }
    return deletes;
  }

  private constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Deletes the block. The marker is removed only if it is certain that no attempt is still in flight. */
  async delete(address: BlockAddress): Promise<void> {
    const { place, owner, random } = this.#deps;
    const marker = pathIn(place, `${deletesFolder}${addressKey(address)}-${newId(random)}`);
    await place.client.put(marker, []).catch((error: unknown) => {
      // On a full bucket, continue without the marker. Otherwise the bucket could never be emptied.
      if (!isCopysetError(error, 'disk.full')) throw error;
    });
    let unconfirmed = 0;
    const beforeSend = () => {
      owner.assertFresh();
      unconfirmed += 1;
    };
    try {
      await place.client.delete(pathIn(place, blockObject(address)), { beforeSend });
      unconfirmed -= 1;
    } finally {
      if (unconfirmed === 0) await place.client.delete(marker).catch(throwIfBug);
      else this.#expect(addressKey(address));
    }
  }

  /**
   * Throws `busy` if a DELETE of this block may still arrive. The write must then reach its quorum on other volumes.
   */
  assertNone(address: BlockAddress): void {
    for (const [key, untilMs] of this.#expectedUntilMs) {
      if (untilMs > this.#deps.clock.monotonicMs()) break;
      this.#expectedUntilMs.delete(key);
    }
    if (this.#expectedUntilMs.has(addressKey(address))) {
      throw new CopysetError('busy', 'a delete of the same block may still arrive; try again in 30 minutes');
    }
  }

  #expect(key: string): void {
    // Deleting first moves the key to the end, which keeps the map sorted by time.
    this.#expectedUntilMs.delete(key);
    this.#expectedUntilMs.set(key, this.#deps.clock.monotonicMs() + signatureLifetimeMs);
  }
}
