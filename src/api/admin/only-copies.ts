import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { beginReads } from '../../store/catalog/confirm-reads.ts';
import { allParts, partCodec } from '../../store/catalog/records/part.ts';
import { allVersions, type Content, versionCodec } from '../../store/catalog/records/version.ts';
import { findRepair, scanRepairQueue } from '../../store/catalog/repair-queue.ts';
import { scanRecords } from '../../store/catalog/stored.ts';
import { blocksIn } from '../../store/maintenance/missing-copies.ts';
import { isOnlyOn } from '../../store/replica/readability.ts';
import type { RegisteredVolume } from '../../store/replica/volume-registry.ts';
import type { Storage } from '../../store/startup/storage.ts';

/** The maximum number of objects that a job reports. A longer list would not help the operator. */
const maxFindings = 100;

export type Removal = {
  readonly volumes: readonly RegisteredVolume[];
  /** The subject names what is being removed, such as `node gpu7`. */
  readonly subject: string;
  /** The end of a sentence that says how to bring the volumes back. */
  readonly remedy: string;
};

/** Rejects with `precondition_failed` if objects have blocks only on these volumes. They become the job's findings. */
export async function refuseOnlyCopies(storage: Storage, removal: Removal, job: JobControl): Promise<void> {
  let found = 0;
  const onFound = (key: string) => {
    found += 1;
    if (found <= maxFindings) job.find({ where: key, problem: `may have its only copy on ${removal.subject}` });
  };
  const confirm = await beginReads(storage.repair.kv, job);
  await findOnlyCopies(storage, removal.volumes, onFound, job);
  if (found === 0) return await confirm();
  const problem = `${counted(found, 'object has', 'objects have')} blocks that no other volume has`;
  throw new CopysetError('precondition_failed', `${problem}. Delete those objects, or ${removal.remedy}.`);
}

const bounds = { atOnce: 16, maxBytes: Number.MAX_SAFE_INTEGER, bytesOf: () => 0 };

/**
 * Finds the objects with blocks that exist only on volumes that are about to be removed. This reads the whole catalog.
 * It looks up each block, which is cheap because volumes keep their index in memory.
 */
async function findOnlyCopies(
  storage: Storage,
  leaving: readonly RegisteredVolume[],
  onFound: (key: string) => void,
  options: CallOptions,
): Promise<void> {
  const { kv } = storage.repair;
  const hasQueue = (await scanRepairQueue(kv, options).next()).done !== true;
  const check = async ({ record }: { readonly record: Content & { readonly key: string } }) => {
    for await (const address of blocksIn(storage, record, options)) {
      const queued = hasQueue ? await findRepair(kv, address, options) : undefined;
      const call = { signal: options.signal, lacking: queued?.volumes ?? [] };
      if (await isOnlyOn(storage, leaving, address, call)) return onFound(record.key);
    }
  };
  await eachBounded(scanRecords(kv, partCodec, allParts, options), bounds, check, options);
  await eachBounded(scanRecords(kv, versionCodec, allVersions, options), bounds, check, options);
}
