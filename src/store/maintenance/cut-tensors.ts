/** The jobs that cut committed safetensors files at the boundaries of their tensors (docs/decisions/tensors.md). */
import { CopysetError, toCopysetError } from '../../base/errors.ts';
import type { JobControl, Jobs } from '../../base/jobs/jobs.ts';
import type { BucketRecord } from '../catalog/records/bucket.ts';
import { allQueuedCuts, type QueuedCut, queuedCutCodec } from '../catalog/records/queued-cut.ts';
import { versionCodec, versionsIn } from '../catalog/records/version.ts';
import { type Stored, scanRecords, unchanged } from '../catalog/stored.ts';
import { cutVersion, type VersionToCut } from '../object/tensors/cut-later.ts';
import { mayBeCut } from '../object/tensors/cut-stored.ts';
import { type Storage, usersAreServed } from '../startup/storage.ts';
import { pace } from './repair-throttle.ts';

export type CutParts = { readonly storage: Pick<Storage, 'context'>; readonly jobs: Jobs };

/** The pause before another attempt doubles after each failure. A file is given up after about 17 hours. */
const retries = { firstMs: 60_000, max: 10 };
const maxFilesPerJob = 1_000;
const maxFindings = 1_000;

/** Cuts the queued versions that are due. If there are none, this costs one read of the catalog. */
export async function cutRound({ storage, jobs }: CutParts, signal: AbortSignal): Promise<void> {
  const { kv, clock } = storage.context;
  const due: Stored<QueuedCut>[] = [];
  for await (const queued of scanRecords(kv, queuedCutCodec, allQueuedCuts, { signal })) {
    const { failures = 0, failedAtMs = 0 } = queued.record;
    // The absolute value keeps a clock that was set back from delaying the attempt.
    const isDue = failures === 0 || Math.abs(clock.wallMs() - failedAtMs) >= retries.firstMs * 2 ** (failures - 1);
    if (isDue && due.push(queued) === maxFilesPerJob) break;
  }
  if (due.length === 0) return;
  const work = async (job: JobControl) => {
    job.expect(due.reduce((sum, { record }) => sum + record.bytes, 0));
    for (const queued of due) {
      const { key, record } = queued;
      const failures = (record.failures ?? 0) + 1;
      const isDone = (await tryCut(storage, record, job)) === undefined || failures > retries.max;
      const value = queuedCutCodec.encode({ ...record, failures, failedAtMs: Math.floor(clock.wallMs()) });
      await kv.commit(
        { expect: [unchanged(queued)], ...(isDone ? { delete: [key] } : { put: [{ key, value }] }) },
        job,
      );
    }
  };
  await jobs.finished(jobs.start({ kind: 'cut-tensors', unit: 'bytes', inBackground: true }, work), { signal });
}

/** Starts the job that cuts all versions in a bucket, including those of earlier releases. Returns the job's id. */
export function startBucketCut({ storage, jobs }: CutParts, bucket: BucketRecord): string {
  const { context } = storage;
  return jobs.start({ kind: 'cut-tensors', bucket: bucket.name, unit: 'bytes' }, async (job) => {
    const candidates = async function* () {
      for await (const { record } of scanRecords(context.kv, versionCodec, versionsIn(bucket.id), job))
        if (mayBeCut(context, record)) yield record;
    };
    let [bytes, failed] = [0, 0];
    for await (const version of candidates()) bytes += version.bytes;
    job.expect(bytes);
    for await (const version of candidates()) {
      const error = await tryCut(storage, { ...version, bucket: bucket.name, bucketId: bucket.id }, job);
      // Without space or without a volume, all other files would fail too.
      if (error?.kind === 'wait') throw error;
      if (error !== undefined && ++failed <= maxFindings)
        job.find({ where: `s3://${bucket.name}/${version.key}`, problem: error.message });
    }
    if (failed > 0)
      throw new CopysetError('conflict', `Not all objects could be cut: ${failed} stay as they were. Try again later.`);
  });
}

/** Cuts one version, and advances the job by its size. Resolves with the error if that has failed. */
async function tryCut(
  storage: CutParts['storage'],
  version: VersionToCut & { readonly bytes: number },
  job: JobControl,
): Promise<CopysetError | undefined> {
  const { context } = storage;
  const { bucket, key } = version;
  const throttle = createThrottle(storage, job);
  let leftBytes = version.bytes;
  const onBlock = (bytes: number) => {
    leftBytes -= bytes;
    job.advance(bytes);
    return throttle();
  };
  try {
    if (await cutVersion(context, version, { onBlock, signal: job.signal }))
      context.onCut?.({ when: 'background', bucket, key });
    // Parsing a long header takes time too, even if no block follows.
    await throttle();
    return undefined;
  } catch (thrown) {
    if (job.signal.aborted) throw thrown;
    const error = toCopysetError(thrown);
    context.onCut?.({ when: 'background', bucket, key, error });
    return error;
  } finally {
    job.advance(leftBytes);
  }
}

/** Returns the function to call after each block. While bodies are in transfer, it pauses as a repair does. */
function createThrottle(storage: CutParts['storage'], job: JobControl): () => Promise<void> {
  const { clock } = storage.context;
  let restEndsMs = clock.monotonicMs();
  return async () => {
    const nowMs = clock.monotonicMs();
    const restMs = usersAreServed(storage) ? Math.min(pace.maxRestMs, pace.restWhenBusy * (nowMs - restEndsMs)) : 0;
    if (nowMs >= restEndsMs) restEndsMs = nowMs + restMs;
    if (restEndsMs - nowMs >= 1) await clock.sleep(restEndsMs - nowMs, job);
  };
}
