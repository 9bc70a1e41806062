/**
 * Divides the memory budget (`memoryBytes`). The budget does not include the program itself, the caches of the catalog,
 * and connections without a body.
 */
import { totalmem } from 'node:os';
import { minHeldBytes, type S3Limits } from '../api/s3/limits.ts';
import { MiB } from '../base/units.ts';

export type MemoryShares = {
  /**
   * The memory for bodies and blocks that are being received or sent. When it is used up, new requests may be rejected,
   * and running requests wait.
   */
  readonly bodyBytes: number;
  /** The memory for blocks that other nodes send or read. With one shared budget, two busy nodes could deadlock. */
  readonly incomingBytes: number;
  /** The memory for blocks that are sent to other sites. It is outside the budget, because few servers use it. */
  readonly blockAnswerBytes: number;
  /** The memory cache for small blocks and manifests. */
  readonly tierBytes: number;
  readonly s3Api: Pick<S3Limits, 'heldResponseBytes' | 'heldDocumentBytes'>;
};

/** Divides the budget so that at least one response and one document of the `largest` size fit. */
export function divideMemory(
  memoryBytes: number,
  largest: Pick<S3Limits, 'largestResponseBytes' | 'maxDocumentBytes'>,
  { isNode = false } = {},
): MemoryShares {
  const eighth = Math.floor(memoryBytes / 8);
  const min = minHeldBytes(largest);
  const tierBytes = eighth;
  const incomingBytes = isNode ? eighth : 0;
  // A single process does not benefit from more memory for responses and documents.
  const heldResponseBytes = Math.max(min.responses, Math.min(eighth, 64 * MiB));
  const heldDocumentBytes = Math.max(min.documents, Math.min(Math.floor(memoryBytes / 32), 16 * MiB));
  const bodyBytes = memoryBytes - tierBytes - incomingBytes - heldResponseBytes - heldDocumentBytes;
  return {
    bodyBytes,
    incomingBytes,
    blockAnswerBytes: 2 * eighth,
    tierBytes,
    s3Api: { heldResponseBytes, heldDocumentBytes },
  };
}

/** Returns the bytes of this machine's memory, or the limit of this process's control group if that is lower. */
export function availableMemory(): number {
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}
