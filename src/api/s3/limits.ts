/** The limits of S3 requests, except those for names and keys, which are in contracts/s3/names.ts. */
import { MiB } from '../../base/units.ts';

export type S3Limits = {
  /**
   * At this limit, a new connection replaces an existing one. connection-limit.ts chooses which connection to close.
   */
  readonly maxConnections: number;
  /**
   * This many requests may always run at the same time. Additional requests start at once as long as requests take less
   * than `maxProcessingMs`.
   */
  readonly minConcurrentRequests: number;
  readonly maxProcessingMs: number;
  /** How long a request may wait in total before it starts. A document may wait as long for its memory. */
  readonly maxWaitMs: number;
  /** How many requests of one team may wait to start. */
  readonly maxWaitersOfTeam: number;
  /** How many renewals and releases of locks may run at once for one team. */
  readonly maxUrgentOfTeam: number;
  /** How long the server stops reading from a connection after it has refused a request because of overload. */
  readonly overloadPauseMs: number;
  /** Maximum size of the request line and all headers. */
  readonly maxHeadBytes: number;
  readonly maxHeaders: number;
  /** Maximum time to receive a head. */
  readonly headTimeoutMs: number;
  /** Maximum time without any data while the server waits for the client. */
  readonly idleTimeoutMs: number;
  /**
   * The minimum transfer rate in both directions. It is measured each time the server has waited `idleTimeoutMs` in
   * total for the client. A download needs a higher rate, because the kernel reports its progress only in large steps.
   */
  readonly minBytesPerSecond: number;
  readonly keepAliveTimeoutMs: number;
  /**
   * How long the server keeps reading the rest of a refused request, so that the client can receive the response. It
   * waits equally long for the client's end of a TLS connection.
   */
  readonly lingerMs: number;
  /** During a slow operation, the server sends white space at this interval so that the client does not time out. */
  readonly lateReplyMs: number;
  /** While a read waits, a client that drops silent connections gets something at this interval. */
  readonly signOfLifeMs: number;
  /** Maximum size of an object or part in one request. */
  readonly maxBodyBytes: number;
  /** Maximum size of an XML document. */
  readonly maxDocumentBytes: number;
  /** Maximum size of a signed chunk. */
  readonly maxChunkBytes: number;
  /** Memory for large listings that are being sent. */
  readonly heldResponseBytes: number;
  /** That memory has space for a listing of this size. */
  readonly largestResponseBytes: number;
  /** Memory for the XML documents of running requests. */
  readonly heldDocumentBytes: number;
  /** How long a large listing may wait for its client to receive earlier ones. */
  readonly maxResponseWaitMs: number;
  /** The hub offers larger files over Xet, because the Python client refuses to download them over plain HTTP. */
  readonly maxPlainHubFileBytes: number;
};

export const defaultS3Limits: S3Limits = {
  maxConnections: 4096,
  minConcurrentRequests: 128,
  maxProcessingMs: 250,
  maxWaitMs: 20_000,
  maxWaitersOfTeam: 1024,
  maxUrgentOfTeam: 16,
  overloadPauseMs: 1_000,
  maxHeadBytes: 32 * 1024,
  maxHeaders: 128,
  headTimeoutMs: 20_000,
  idleTimeoutMs: 60_000,
  minBytesPerSecond: 4096,
  keepAliveTimeoutMs: 30_000,
  lingerMs: 3_000,
  lateReplyMs: 5_000,
  signOfLifeMs: 1_000,
  maxBodyBytes: 5 * 1024 * MiB,
  maxDocumentBytes: 4 * MiB,
  maxChunkBytes: 16 * MiB,
  heldResponseBytes: 64 * MiB,
  largestResponseBytes: 16 * MiB,
  heldDocumentBytes: 16 * MiB,
  maxResponseWaitMs: 5_000,
  maxPlainHubFileBytes: 50e9,
};

/** The smallest memory budgets in which one client's largest response or document still leaves room for others. */
export function minHeldBytes(limits: Pick<S3Limits, 'largestResponseBytes' | 'maxDocumentBytes'>) {
  return { responses: (17 / 16) * limits.largestResponseBytes, documents: 2 * limits.maxDocumentBytes };
}
