/** Measures how much data the objects under a prefix share. */

import type { SharingService } from '../../../contracts/admin/sharing-service.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import { findBucket } from '../../catalog/buckets.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import { versionCodec, versionsIn } from '../../catalog/records/version.ts';
import { scanRecords } from '../../catalog/stored.ts';
import { walkWithCachedNodes } from '../../object/content/manifest.ts';
import type { Storage } from '../../startup/storage.ts';

const measuredVersion = versionCodec.only('key', 'isDeleteMarker', 'bytes', 'classId', 'blocks', 'manifest');

export function sharingService({ context }: Pick<Storage, 'context'>): SharingService {
  return {
    async measureSharing({ bucket, prefix, countAtMost = Number.POSITIVE_INFINITY }, options = {}) {
      const { id } = (await findBucket(context.kv, bucket, options)).record;
      const distinct = new DistinctBytes();
      let [scanned, objects, bytes] = [0, 0, 0];
      const whole = { ...options, from: 0, to: Number.MAX_SAFE_INTEGER, skipsRepeats: true };
      let lastKey: string | undefined;
      for await (const { record } of scanRecords(context.kv, measuredVersion, versionsIn(id, prefix), options)) {
        if (++scanned > countAtMost) break;
        // The versions of a key are sorted newest first.
        const isCurrent = record.key !== lastKey && !record.isDeleteMarker;
        lastKey = record.key;
        if (!isCurrent) continue;
        objects += 1;
        bytes += record.bytes;
        if (record.manifest === undefined) for (const ref of record.blocks) distinct.add(ref);
        else for await (const { ref } of walkWithCachedNodes(context, record, whole)) distinct.add(ref);
      }
      // The blocks of an encrypted object are a little larger than the object.
      const distinctBytes = Math.min(bytes, distinct.total());
      return { objects, bytes, distinctBytes, isEstimate: distinct.isEstimate, isAll: scanned <= countAtMost };
    },
  };
}

/**
 * Adds up the sizes of distinct blocks in a few megabytes of memory. If there are too many blocks, it keeps a sample:
 * all blocks of at least a threshold size, and each smaller one with the probability size / threshold. Such a block
 * then counts as the threshold. The block's name decides, so that equal blocks are treated alike. This is threshold
 * sampling (Duffield, Lund and Thorup, "Learn more, sample less", 2005).
 */
export class DistinctBytes {
  /** The sizes of the blocks, by the first 52 bits of their names. */
  readonly #sample = new Map<number, number>();
  readonly #maxBlocks: number;
  #thresholdBytes = 0;

  constructor(maxBlocks = 131_072) {
    this.#maxBlocks = maxBlocks;
  }

  get isEstimate(): boolean {
    return this.#thresholdBytes > 0;
  }

  add({ name, bytes }: BlockRef): void {
    const hash = hashOf(name);
    if (this.#isSampled(hash, bytes)) this.#sample.set(hash, bytes);
    while (this.#sample.size > this.#maxBlocks) {
      this.#thresholdBytes = Math.max(2 * this.#thresholdBytes, this.total() / this.#maxBlocks);
      for (const [each, size] of this.#sample) if (!this.#isSampled(each, size)) this.#sample.delete(each);
    }
  }

  total(): number {
    return Math.round(this.#sample.values().reduce((sum, bytes) => sum + Math.max(bytes, this.#thresholdBytes), 0));
  }

  #isSampled(hash: number, bytes: number): boolean {
    return (hash / 2 ** 52) * this.#thresholdBytes < bytes;
  }
}

function hashOf(name: BlockName): number {
  return Number.parseInt(name.slice(0, 13), 16);
}
