/** The memory of the Hub API in one thread. It is separate, so that the documents of S3 requests need not wait. */

import { TransferMemory } from '../../api/s3/transfer-memory.ts';
import { MemoryBudget } from '../../base/async/memory-budget.ts';
import type { Clock } from '../../base/clock.ts';
import { MiB } from '../../base/units.ts';
import { maxDocumentBytes } from '../../clients/hub/format/documents.ts';
import { maxShardBytes } from './xet/shard.ts';

export type HubMemory = ReturnType<typeof newHubMemory>;

export function newHubMemory(clock: Clock, maxWaitMs: number) {
  const budget = (capacityBytes: number, reservedForSmallBytes: number) => {
    const shares = { capacityBytes, smallBytes: MiB / 4, reservedForSmallBytes, reservedForLargeBytes: 0 };
    return new MemoryBudget({ ...shares, clock, maxWaitMs });
  };
  return {
    /** The bodies of commits and Xet shards. */
    bodies: new TransferMemory({ clock, maxWaitMs, capacityBytes: 2 * maxShardBytes, largestBytes: maxShardBytes }),
    /** The lists of files of running commits. */
    fileLists: budget(96 * MiB, 16 * MiB),
    /** The stored documents that are being read and parsed. */
    parsing: budget(maxDocumentBytes + 4 * MiB, 4 * MiB),
  };
}
