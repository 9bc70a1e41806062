/** The state of the hub's mirror, as the process that answers sees it. */
export type MirrorStatus = {
  readonly upstream: string;
  readonly bucket: string;
  /** The latest request to the upstream, with its error if it has failed. The upstream is asked only for clients. */
  readonly lastRequest?: { readonly atMs: number; readonly error?: string | undefined } | undefined;
  /** The number of files that are being fetched, or that are queued. */
  readonly fetches: number;
};
