/** A checkpoint that is intact in the catalog may have lost blocks. It must not replace an older one then. */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Host } from '../../store/admin/feature.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { mayBeAtRisk } from '../../store/maintenance/data-at-risk.ts';
import { findLostIn } from '../../store/maintenance/loss-search.ts';

/** Rejects with `block.unavailable` if a file of one of these checkpoints is known to be unreadable. */
export type RequireReadable = (bucket: BucketRecord, paths: Iterable<string>, call: CallOptions) => Promise<void>;

export type ReadableDependencies = Pick<Host, 'storage'> & Partial<Pick<Host, 'cluster'>>;

export function readabilityCheck({ storage, cluster }: ReadableDependencies): RequireReadable {
  return async (bucket, paths, call) => {
    // The reports say which blocks the other nodes cannot read.
    await cluster?.reports(call);
    if (!(await mayBeAtRisk(storage, bucket, call))) return;
    for (const prefix of paths)
      for await (const { object } of findLostIn(storage, bucket, { ...call, prefix })) {
        if (!prefix.endsWith('/') && object.key !== prefix) continue;
        throw new CopysetError(
          'block.unavailable',
          `${object.key} cannot be read, so older checkpoints are kept. Bring back its volumes, or delete ${prefix}`,
        );
      }
  };
}
