/** The part of the admin API that checks and rebuilds the catalog. The guarantees of contract.ts apply. */
import type { CallOptions } from '../../base/async/abort.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';

type Nothing = Readonly<Record<never, never>>;

/** Operations on the catalog. They also work while the server is stopped. */
export type CatalogService = {
  /** Reads and compares the whole catalog and all journals. Ends with `failed` if they are damaged. */
  verifyCatalog(input: Nothing, options?: CallOptions): AsyncIterable<JobProgress>;
  /** Rebuilds the catalog database from the journals. Rejects while a server is running. */
  rebuildCatalog(input: Nothing, options?: CallOptions): AsyncIterable<JobProgress>;
};
