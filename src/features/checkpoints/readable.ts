/** A checkpoint that is complete in the catalog may have lost blocks. It must not replace an older one then. */

import type { Host } from '../../api/admin/feature.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BucketRecord } from '../../store/catalog/records/bucket.ts';
import { allRepairs } from '../../store/catalog/records/repair-entry.ts';
import { bucketsAtRisk, findLostIn } from '../../store/maintenance/loss-search.ts';
import { countUnreadable, volumesAway } from '../../store/replica/readability.ts';

/** Rejects with `block.unavailable` if a file of one of these checkpoints is known to be unreadable. */
export type RequireReadable = (bucket: BucketRecord, paths: Iterable<string>, call: CallOptions) => Promise<void>;

export type ReadableParts = Pick<Host, 'storage'> & Partial<Pick<Host, 'cluster'>>;

const maxRepairsRead = 200;

export function readabilityCheck({ storage, cluster }: ReadableParts): RequireReadable {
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

/** The exact answer needs the whole repair queue. If that is long, looking up the checkpoints' blocks is cheaper. */
async function mayBeAtRisk(storage: Host['storage'], bucket: BucketRecord, call: CallOptions): Promise<boolean> {
  if (countUnreadable(storage) > 0) return true;
  const isAnyAway = volumesAway(storage).length > 0;
  if (isAnyAway && (await storage.repair.kv.range({ ...allRepairs, limit: maxRepairsRead }, call)).more) return true;
  return (await bucketsAtRisk(storage, call)).some(({ id }) => id === bucket.id);
}
