/** The part of the admin API that checks and rebuilds the catalog. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';

type Nothing = Readonly<Record<never, never>>;

/** `journalsOnly` skips the database, in which damage makes a single server restart. */
export type VerifyScope = { readonly journalsOnly?: boolean | undefined };

/** Operations on the catalog. They also work while the server is stopped. */
export type CatalogService = {
  /** Reads and compares the whole catalog and its journals or members. Ends with `failed` if any is damaged. */
  verifyCatalog(input: VerifyScope, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Rebuilds the catalog database from the journals. Rejects while a server is running. */
  rebuildCatalog(input: Nothing, options?: CallOptions): AsyncIterable<JobProgress>;
};
