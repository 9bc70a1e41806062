/** A checkpoint that is intact in the catalog may have lost blocks. It must not replace an older one then. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Host } from '../../store/admin/feature.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { findLostAt } from '../../store/maintenance/loss-search.ts';

/** Rejects with `block.unavailable` if a file of one of these checkpoints is known to be unreadable. */
export type RequireReadable = (bucket: BucketRecord, paths: Iterable<string>, call: CallOptions) => Promise<void>;

export type ReadableDependencies = Pick<Host, 'storage'> & Partial<Pick<Host, 'cluster'>>;

export function readabilityCheck({ storage, cluster }: ReadableDependencies): RequireReadable {
  return async (bucket, paths, call) => {
    // The reports say which blocks the other nodes cannot read.
    await cluster?.reports(call);
    const lost = await findLostAt(storage, bucket, paths, call);
    if (lost === undefined) return;
    throw new CopysetError(
      'block.unavailable',
      `${lost.key} cannot be read, so older checkpoints are kept. Bring back its volumes, or delete ${lost.path}`,
    );
  };
}
