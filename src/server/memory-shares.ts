/**
 * Divides the memory budget (`memoryBytes`). The budget does not include the program itself, the caches of the catalog,
 * and connections without a body.
 */
import { totalmem } from 'node:os';
import { minHeldBytes, type S3Limits } from '../api/s3/limits.ts';

export type MemoryShares = {
  /**
   * The memory for bodies and blocks that are being received or sent. When it is used up, new requests may be rejected,
   * and running requests wait.
   */
  readonly bodyBytes: number;
  /** The memory for blocks that other nodes send or read. With one shared budget, two busy nodes could deadlock. */
  readonly incomingBytes: number;
  /** The memory cache for small blocks and manifests. */
  readonly tierBytes: number;
  readonly s3Api: Pick<S3Limits, 'heldChunkBytes' | 'heldDocumentBytes'>;
};

const fractions = {
  incoming: 1 / 8,
  tier: 1 / 8,
  heldChunks: 1 / 8,
  heldDocuments: 1 / 32,
};
/** The upper limits of these pools. A single process does not benefit from larger ones. */
const max = { chunkBytes: 64 * 2 ** 20, documentBytes: 16 * 2 ** 20 };

/** Divides the budget so that at least one chunk and one document of the `largest` size fit. */
export function divideMemory(
  memoryBytes: number,
  largest: Pick<S3Limits, 'maxChunkBytes' | 'maxDocumentBytes'>,
  { isNode = false } = {},
): MemoryShares {
  const part = (fraction: number, maxBytes: number) => Math.min(Math.floor(memoryBytes * fraction), maxBytes);
  const tierBytes = part(fractions.tier, Number.POSITIVE_INFINITY);
  const heldChunkBytes = Math.max(part(fractions.heldChunks, max.chunkBytes), minHeldBytes(largest).chunks);
  const heldDocumentBytes = Math.max(part(fractions.heldDocuments, max.documentBytes), minHeldBytes(largest).documents);
  const incomingBytes = isNode ? part(fractions.incoming, Number.POSITIVE_INFINITY) : 0;
  const poolBytes = heldChunkBytes + heldDocumentBytes;
  const bodyBytes = memoryBytes - tierBytes - incomingBytes - poolBytes;
  return {
    bodyBytes,
    incomingBytes,
    tierBytes,
    s3Api: { heldChunkBytes, heldDocumentBytes },
  };
}

/** Returns the bytes of this machine's memory, or the limit of this process's control group if that is lower. */
export function availableMemory(): number {
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}
