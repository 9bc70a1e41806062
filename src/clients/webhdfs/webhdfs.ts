/**
 * A client for HDFS over its HTTP API, WebHDFS.
 *
 * - Name nodes: if one is down or in standby, the other one is used, even in the middle of a failover. A
 *   token counts as refused only after all name nodes have been asked.
 * - Data nodes: the client transfers file data directly to and from data nodes. A retry avoids a data node that failed.
 * - Retries: connection failures, timeouts, and transient states (standby, safe mode, restart) are retried with
 *   exponential backoff and jitter. `patienceMs` counts only after a server has answered. A retry can see the effect of
 *   its own first attempt: a repeated `rename` can end in `not_found`.
 * - Atomic writes: HDFS keeps an interrupted upload as a shorter file, so `write` uploads under another name and
 *   renames the complete file. Temporary names end in `.tmp`; a crash can leave them behind.
 * - Durability: `write` asks the data nodes to sync the file to their disks, which they do not do by default.
 * - Limits: `maxConnections` requests run in parallel and `maxWaiting` wait; further ones get `busy`. A `read` holds
 *   its connection until its data is read or its iterator is closed.
 * - Errors: `not_found`, `already_exists`, `not_empty`, `access.denied`, `disk.full`, `disk.io` (HDFS has lost the
 *   data), `request.invalid`, `unsupported`, `busy`, `not_serving` (no name node or data node can serve the request),
 *   `timeout`, `closed`. `details.hdfs` is the name of the Java exception. Messages contain no tokens.
 *
 * Paths are absolute, for example `/models/a b.bin`, and are not encoded.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import type { RetryPolicy } from '../../base/async/retry.ts';
import type { Clock } from '../../base/clock.ts';
import type { BlockMemory } from '../../base/memory/block-memory.ts';
import type { Random } from '../../base/random.ts';

export type HdfsEntry = {
  /** The entry's name within its directory. Empty if the entry describes the requested path itself. */
  readonly name: string;
  readonly isDirectory: boolean;
  readonly bytes: number;
  readonly modifiedAtMs: number;
  /** The file id. It survives renames and appends, but a file that replaces this one has a different id. */
  readonly id: number;
  readonly owner: string;
  readonly group: string;
  /** The permission bits in octal, such as `644`. */
  readonly permission: string;
  readonly replication: number;
  /** Size of the HDFS blocks of the file. */
  readonly blockBytes: number;
};

export type HdfsSummary = {
  readonly bytes: number;
  readonly files: number;
  readonly directories: number;
  /** Space left in the quota of the directory; each replica of a file counts. Undefined if it has no space quota. */
  readonly quotaLeftBytes: number | undefined;
};

/** Bytes from `from` to `to` (exclusive; default: the end). */
export type HdfsRange = { readonly from: number; readonly to?: number | undefined };

/** `open` is called for each attempt and must return the same data every time. */
export type HdfsStreamBody = { readonly bytes: number; readonly open: () => AsyncIterable<Uint8Array> };

/** Data in memory must not change until the call settles. */
export type HdfsBody = Uint8Array | readonly Uint8Array[] | HdfsStreamBody;

export type HdfsWriteOptions = CallOptions & {
  /** Replace an existing file. Otherwise the call rejects with `already_exists`. */
  readonly replace?: boolean;
  /** The HDFS replication factor of the file. Default: the setting of the cluster. */
  readonly replication?: number | undefined;
  /** Size of the HDFS blocks of the file. Default: the setting of the cluster. */
  readonly blockBytes?: number | undefined;
  /** The permission bits in octal. Default: `644`. */
  readonly permission?: string | undefined;
  /** The directory for the file while it is being uploaded. Default: the file's final directory. */
  readonly temporaryDirectory?: string;
};

export type HdfsReadOptions = CallOptions & {
  /** The pool from which the buffer for the data is taken. */
  readonly memory?: Pick<BlockMemory, 'take'> | undefined;
};

export type WebHdfs = {
  /** Returns undefined if the path does not exist. */
  stat(path: string, options?: CallOptions): Promise<HdfsEntry | undefined>;
  /** Lists a directory page by page, sorted by name. If the path is a file, the listing contains only that file. */
  list(path: string, options?: CallOptions): AsyncIterable<readonly HdfsEntry[]>;
  /** Counts the bytes, files and directories below the path. */
  summarize(path: string, options?: CallOptions): Promise<HdfsSummary>;
  /**
   * Streams a file or a range of it. If a data node fails, the read continues from the same position on another one. If
   * the file could be replaced during the read, compare the results of `stat` before and after.
   */
  read(path: string, range?: HdfsRange, options?: CallOptions): AsyncIterable<Uint8Array>;
  /** Reads exactly this range, faster than `read`. Rejects with `disk.io` if the file ends before the range does. */
  readBytes(
    path: string,
    range: { readonly from: number; readonly to: number },
    options?: HdfsReadOptions,
  ): Promise<Uint8Array>;
  /** Creates the file and its parent directories. Resolves when the file is complete and has its final name. */
  write(path: string, body: HdfsBody, options?: HdfsWriteOptions): Promise<void>;
  /**
   * Renames a path. If `to` exists, the call rejects with `already_exists`, or with `replace` overwrites it atomically.
   */
  rename(from: string, to: string, options?: CallOptions & { readonly replace?: boolean }): Promise<void>;
  /**
   * Deletes a path, and succeeds if it does not exist. A directory with content is rejected with `not_empty` unless
   * `recursive` is set.
   */
  delete(path: string, options?: CallOptions & { readonly recursive?: boolean }): Promise<void>;
  /** Changes the modification time. */
  touch(path: string, modifiedAtMs: number, options?: CallOptions): Promise<void>;
  /** The raw free space of the cluster, before replication. Undefined before Hadoop 3.4, which first reported it. */
  freeBytes(options?: CallOptions): Promise<number | undefined>;
  /** Creates a directory and its missing parents. Succeeds if the directory already exists. */
  makeDirectory(path: string, options?: CallOptions): Promise<void>;
  /** Aborts all requests with `closed`. */
  close(): void;
};

export type WebHdfsOptions = {
  /** `HOST:PORT` of the HTTP port of each name node, usually 9870; with `tls` the HTTPS port, usually 9871. */
  readonly nameNodes: readonly string[];
  readonly tls?: boolean;
  /** The CA certificates to trust, in PEM format. By default, the CAs that Node.js trusts are used. */
  readonly trustedAuthorities?: string;
  /** The user name, for clusters without Kerberos. */
  readonly user?: string;
  /** Returns the delegation token, for clusters with Kerberos. Called for each request, because tokens are renewed. */
  readonly delegationToken?: (options: CallOptions) => Promise<string>;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits?: Partial<WebHdfsLimits>;
};

export type WebHdfsLimits = RetryPolicy & {
  readonly maxConnections: number;
  readonly maxWaiting: number;
  readonly connectTimeoutMs: number;
  /** A request times out if no data is sent or received for this long. */
  readonly stallTimeoutMs: number;
  /** Maximum size of a JSON response. */
  readonly maxDocumentBytes: number;
};

/** The pauses add up to about 20 seconds, which is enough for the failover of a name node. */
export const defaultWebHdfsLimits: WebHdfsLimits = {
  maxAttempts: 24,
  firstPauseMs: 20,
  maxPauseMs: 2000,
  maxConnections: 64,
  maxWaiting: 4096,
  connectTimeoutMs: 3000,
  stallTimeoutMs: 30_000,
  maxDocumentBytes: 64 * 2 ** 20,
};
