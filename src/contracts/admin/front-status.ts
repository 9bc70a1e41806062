/** The part of `status` about the HTTP server of the S3 API of a store or an edge. */
export type FrontStatus = {
  /** Whether downloads without TLS use more CPU time, because `sendfile` needs Linux and the package `koffi`. */
  readonly lacksSendfile: boolean;
  /** The number of data threads. If `wanted` is 0, the main thread serves the S3 API. */
  readonly threads: { readonly serving: number; readonly wanted: number };
  /** The part of `memory-bytes` that is for the transfers of clients. */
  readonly memory: { readonly usedBytes: number; readonly limitBytes: number };
};
