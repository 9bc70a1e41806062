import { mapBounded } from '../../../base/async/promises.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { JobControl } from '../../../base/jobs/jobs.ts';
import { counted } from '../../../base/text/counted.ts';
import { partitionOf } from '../../../contracts/storage/block-name.ts';
import { allRepairs, findRepair, repairCodec } from '../../catalog/repair-queue.ts';
import { scanPages } from '../../catalog/stored.ts';
import type { Revision } from '../../kv/kv.ts';
import { withRetriedReads } from '../../kv/retried-reads.ts';
import { type ContentCheck, checkAllContents } from '../../maintenance/check-contents.ts';
import { readHoldings } from '../../replica/holdings.ts';
import { isOnlyOn } from '../../replica/readability.ts';
import { type RegisteredVolume, tryVolume } from '../../replica/volume-registry.ts';
import type { Storage } from '../../startup/storage.ts';

/** The maximum number of objects that a job reports. A longer list would not help the operator. */
const maxFindings = 100;
const maxAttempts = 3;
const lookUpsAtOnce = 16;

export type Removal = {
  readonly volumes: readonly RegisteredVolume[];
  /** The subject names what is being removed, such as `node gpu7`. */
  readonly subject: string;
  /** The end of a sentence that says how to bring the volumes back. */
  readonly remedy: string;
};

/**
 * Rejects with `precondition_failed` if objects have blocks only on these volumes. They become the job's findings. The
 * check stores no position, because the copies that an interrupted check has seen may be gone by now.
 */
export async function refuseOnlyCopies(storage: Storage, removal: Removal, job: JobControl): Promise<void> {
  if (await areEmpty(storage, removal.volumes, job)) return;
  const kv = withRetriedReads(storage.repair.kv, storage.repair.clock);
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const { revision } = await kv.status(job);
    const check = await onlyCopyCheck(storage, removal.volumes, job);
    await refuseFindings(storage, removal, check, job);
    // An object that was renamed meanwhile may have moved into the part that was already checked.
    if ((await kv.status(job)).revision > revision)
      await refuseFindings(storage, removal, { ...check, writtenAfter: revision }, job);
    await storage.repair.kv.confirmReads(revision, { signal: job.signal });
    if (!(await hasNewOnlyCopy(storage, check, revision))) return;
  }
  throw new CopysetError(
    'precondition_failed',
    `Other volumes keep losing blocks that ${removal.subject} may have. Try again when their repair has ended.`,
  );
}

/** A volume that does not answer may have blocks of any partition, because the layouts no longer name it. */
async function areEmpty({ repair }: Storage, volumes: readonly RegisteredVolume[], job: JobControl): Promise<boolean> {
  const pages = volumes.map(async ({ volume, isOffline }) => {
    if (volume === undefined || isOffline) return undefined;
    return await tryVolume(repair.clock, volume.id, job, (call) => volume.list({ limit: 1 }, call));
  });
  return (await Promise.all(pages)).every((page) => page?.length === 0);
}

async function refuseFindings(storage: Storage, removal: Removal, check: ContentCheck<true>, job: JobControl) {
  let [found, records] = [0, 0];
  for await (const step of checkAllContents(storage, undefined, check)) {
    for (const { record } of step.found)
      if (++found <= maxFindings)
        job.find({ where: record.key, problem: `may have its only copy on ${removal.subject}` });
    records += step.records;
    job.waitFor(`the check of all objects (${counted(records, 'record')} so far)`);
  }
  job.waitFor(undefined);
  if (found === 0) return;
  const problem = `${counted(found, 'object has', 'objects have')} blocks that no other volume has`;
  throw new CopysetError('precondition_failed', `${problem}. Delete those objects, or ${removal.remedy}.`);
}

/** Whether a block that was queued after this revision fails the check. Only a scan shows whether it is in use. */
async function hasNewOnlyCopy({ repair }: Storage, { examine, signal }: ContentCheck<true>, after: Revision) {
  for await (const entries of scanPages(withRetriedReads(repair.kv, repair.clock), allRepairs, { signal })) {
    const blocks = entries
      .filter(({ revision }) => revision > after)
      .map(({ value }) => repairCodec.decode(value))
      .flatMap(({ name, classId, volumes }) => (volumes.length === 0 ? [] : { name, classId, fragment: 0 }));
    if ((await mapBounded(blocks, lookUpsAtOnce, examine)).includes(true)) return true;
  }
  return false;
}

async function onlyCopyCheck(
  storage: Storage,
  leaving: readonly RegisteredVolume[],
  job: JobControl,
): Promise<ContentCheck<true>> {
  const { kv, clock } = storage.repair;
  const call = { signal: job.signal };
  const { queued, trusted } = await readHoldings(storage, call);
  const staying = trusted.difference(new Set(leaving.map(({ entry }) => entry.id)));
  const doubted = new Set<string>();
  for (const [classId, { gaps }] of queued)
    for (const { partition, lacking } of gaps) for (const id of lacking) doubted.add(`${classId} ${partition} ${id}`);
  const reader = withRetriedReads(kv, clock);
  return {
    ...call,
    isAtRisk: () => true,
    counts: (id, { classId, name }) => staying.has(id) && !doubted.has(`${classId} ${partitionOf(name)} ${id}`),
    examine: async (block) => {
      const lacking = (await findRepair(reader, block, call))?.volumes ?? [];
      return (await isOnlyOn(storage, leaving, block, { ...call, lacking })) || undefined;
    },
  };
}
