/**
 * A client for HDFS over its HTTP API, WebHDFS.
 *
 * - Name nodes: if one is down or in standby, the other one is used, also in the middle of a failover.
 * - Data nodes: file data goes to and from them directly. One that fails is avoided by the next attempt.
 * - Retries: connection failures, timeouts, and states that pass (standby, safe mode, restart) are retried with growing
 *   random pauses. A retry can see the effect of its own first attempt: a repeated `rename` can end in `not_found`.
 * - Atomic writes: HDFS keeps an interrupted upload as a shorter file, so `write` uploads under another name and
 *   renames the complete file. Such names end in `.tmp`; a crash can leave them behind.
 * - Durability: `write` asks the data nodes to sync the file to their disks, which they do not do by default.
 * - Limits: `maxConnections` requests run in parallel and `maxWaiting` wait; further ones get `busy`. A `read` holds
 *   its connection until its data is read or its iterator is closed.
 * - Errors: `not_found`, `already_exists`, `not_empty`, `access.denied`, `disk.full`, `disk.io` (HDFS has lost the
 *   data), `request.invalid`, `unsupported`, `busy`, `not_serving` (no name node or data node can serve it), `timeout`,
 *   `closed`. `details.hdfs` is the exception of HDFS. Messages contain no tokens.
 *
 * Paths are absolute, for example `/models/a b.bin`, and are not encoded.
 */
import type { CallOptions } from '../base/async/abort.ts';
import type { RetryPolicy } from '../base/async/retry.ts';
import type { Clock } from '../base/clock.ts';
import type { Random } from '../base/random.ts';
import type { ReadBufferPool } from '../base/read-buffer-pool.ts';

export type HdfsEntry = {
  /** The name in its directory; empty for the path that was asked for. */
  readonly name: string;
  readonly isDirectory: boolean;
  readonly bytes: number;
  readonly modifiedAtMs: number;
  /** Stays the same when the file is renamed or appended to; a file that replaces it has another one. */
  readonly id: number;
  readonly owner: string;
  readonly group: string;
  /** Octal, such as `644`. */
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
  /** Copies that HDFS keeps. Default: the setting of the cluster. */
  readonly replication?: number | undefined;
  /** Size of the HDFS blocks of the file. Default: the setting of the cluster. */
  readonly blockBytes?: number | undefined;
  /** Where the file is until it is complete. Default: its own directory. */
  readonly temporaryDirectory?: string;
};

export type HdfsReadOptions = CallOptions & {
  /** Where the memory for the data comes from. */
  readonly memory?: ReadBufferPool | undefined;
};

export type WebHdfs = {
  /** Returns undefined if the path does not exist. */
  stat(path: string, options?: CallOptions): Promise<HdfsEntry | undefined>;
  /** The entries of a directory, sorted by name, in pages. For a file, the file itself. */
  list(path: string, options?: CallOptions): AsyncIterable<readonly HdfsEntry[]>;
  /** Counts everything below the path. */
  summarize(path: string, options?: CallOptions): Promise<HdfsSummary>;
  /**
   * If a data node fails, continues with another one from the same position. If the file may be replaced meanwhile,
   * compare `stat` before and after.
   */
  read(path: string, range?: HdfsRange, options?: CallOptions): AsyncIterable<Uint8Array>;
  /** Returns exactly these bytes; `disk.io` if the file ends before. Faster than `read`. */
  readBytes(
    path: string,
    range: { readonly from: number; readonly to: number },
    options?: HdfsReadOptions,
  ): Promise<Uint8Array>;
  /** Creates the file and its parent directories. Resolves when the file is complete under its name. */
  write(path: string, body: HdfsBody, options?: HdfsWriteOptions): Promise<void>;
  /** Rejects with `already_exists` unless `replace` is set, which replaces a file atomically. */
  rename(from: string, to: string, options?: CallOptions & { readonly replace?: boolean }): Promise<void>;
  /** Succeeds if the path does not exist. Rejects with `not_empty` for a directory with content, unless `recursive`. */
  delete(path: string, options?: CallOptions & { readonly recursive?: boolean }): Promise<void>;
  /** Changes the modification time. */
  touch(path: string, modifiedAtMs: number, options?: CallOptions): Promise<void>;
  /** Free space of the cluster, including that for replicas. Undefined if it does not tell (Hadoop before 3.4). */
  freeBytes(options?: CallOptions): Promise<number | undefined>;
  /** With its parents. Succeeds if it exists. */
  makeDirectory(path: string, options?: CallOptions): Promise<void>;
  /** Aborts all requests with `closed`. */
  close(): void;
};

export type WebHdfsOptions = {
  /** `HOST:PORT` of the HTTP port of each name node, usually 9870; with `tls` the HTTPS port, usually 9871. */
  readonly nameNodes: readonly string[];
  readonly tls?: boolean;
  /** Authorities that signed the certificates, in PEM. Default: those that Node.js trusts. */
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
  /** The longest time without sending or receiving data. */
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
