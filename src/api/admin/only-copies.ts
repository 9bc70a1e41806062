import { partitionCount, partitionOf } from '../../base/block-name.ts';
import { counted } from '../../base/counted.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { findRepair } from '../../store/catalog/repair-queue.ts';
import { withRetriedReads } from '../../store/kv/retried-reads.ts';
import { type ContentCheck, checkAllContents } from '../../store/maintenance/check-contents.ts';
import { SearchPosition } from '../../store/maintenance/search-position.ts';
import type { Holdings } from '../../store/replica/core/may-fail.ts';
import { readHoldings } from '../../store/replica/holdings.ts';
import { isOnlyOn } from '../../store/replica/readability.ts';
import type { RegisteredVolume } from '../../store/replica/volume-registry.ts';
import type { Storage } from '../../store/startup/storage.ts';

/** The maximum number of objects that a job reports. A longer list would not help the operator. */
const maxFindings = 100;
const minSavePauseMs = 60_000;

export type Removal = {
  readonly volumes: readonly RegisteredVolume[];
  /** The subject names what is being removed, such as `node gpu7`. */
  readonly subject: string;
  /** The end of a sentence that says how to bring the volumes back. */
  readonly remedy: string;
};

/** Rejects with `precondition_failed` if objects have blocks only on these volumes. They become the job's findings. */
export async function refuseOnlyCopies(storage: Storage, removal: Removal, job: JobControl): Promise<void> {
  const { kv, clock } = storage.repair;
  const ids = removal.volumes.map(({ entry }) => entry.id);
  const { revision } = await kv.status(job);
  const confirm = () => kv.confirmReads(revision, { signal: job.signal });
  const holdings = await readHoldings(storage, job);
  const facts = [ids, [...holdings.trusted].toSorted(), holdings.layouts.map(({ epoch }) => epoch)];
  const position = new SearchPosition(storage.repair, { job: 'forget', volume: ids[0], facts });
  const check = await onlyCopyCheck(storage, removal.volumes, holdings, job);
  if (check === undefined) return;
  let [found, records] = [0, 0];
  let saveAtMs = clock.monotonicMs() + minSavePauseMs;
  for await (const step of checkAllContents(storage, (await position.resume(job))?.next, check)) {
    for (const { record } of step.found)
      if (++found <= maxFindings)
        job.find({ where: record.key, problem: `may have its only copy on ${removal.subject}` });
    records += step.records;
    job.waitFor(`the check of all objects (${counted(records, 'record')} so far)`);
    const nowMs = clock.monotonicMs();
    if (found > 0 || nowMs < saveAtMs) continue;
    // Another process could not confirm these reads. Confirmations take at most a tenth of the time.
    await confirm();
    await position.advance(step, job);
    saveAtMs = clock.monotonicMs() + Math.max(minSavePauseMs, 9 * (clock.monotonicMs() - nowMs));
  }
  if (found === 0) await confirm();
  await position.end(job);
  job.waitFor(undefined);
  if (found === 0) return;
  const problem = `${counted(found, 'object has', 'objects have')} blocks that no other volume has`;
  throw new CopysetError('precondition_failed', `${problem}. Delete those objects, or ${removal.remedy}.`);
}

/**
 * Returns undefined if the volumes are empty. A volume that does not answer may have blocks of any partition, because
 * the layouts no longer name it.
 */
async function onlyCopyCheck(
  storage: Storage,
  leaving: readonly RegisteredVolume[],
  { layouts, queued, trusted }: Holdings,
  job: JobControl,
): Promise<ContentCheck<true> | undefined> {
  const { kv, clock, inventory } = storage.repair;
  const call = { signal: job.signal };
  const probes = await Promise.all(
    leaving.map(async ({ volume, isOffline }) =>
      volume && !isOffline ? inventory.probe(volume, call).catch(throwIfBug) : undefined,
    ),
  );
  const mayHave = (classId: number, partition: number) => probes.some((probe) => probe?.(classId, partition) !== false);
  const partitions = [...Array(partitionCount).keys()];
  if (!layouts.some(({ classId }) => partitions.some((partition) => mayHave(classId, partition)))) return undefined;
  const staying = trusted.difference(new Set(leaving.map(({ entry }) => entry.id)));
  const doubted = new Set<string>();
  for (const [classId, { gaps }] of queued)
    for (const { partition, lacking } of gaps) for (const id of lacking) doubted.add(`${classId} ${partition} ${id}`);
  const reader = withRetriedReads(kv, clock);
  return {
    ...call,
    isAtRisk: ({ classId, name }) => mayHave(classId, partitionOf(name)),
    counts: (id, { classId, name }) => staying.has(id) && !doubted.has(`${classId} ${partitionOf(name)} ${id}`),
    examine: async (block) => {
      const lacking = (await findRepair(reader, block, call))?.volumes ?? [];
      return (await isOnlyOn(storage, leaving, block, { ...call, lacking })) || undefined;
    },
  };
}
