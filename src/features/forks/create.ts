/** Checks a request for a fork, and runs the job that creates it. */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import type { JobControl } from '../../base/jobs/jobs.ts';
import { cmd } from '../../base/shell.ts';
import type { BucketRights, CallerOptions } from '../../contracts/admin/bucket-rights.ts';
import type { ForkRequest } from '../../contracts/admin/fork-service.ts';
import { checkBucketName, checkKey, refuseReservedName } from '../../contracts/s3/names.ts';
import { dataSetsLevel } from '../../contracts/storage/format-level.ts';
import { findBucket, planNewBucket } from '../../store/catalog/buckets.ts';
import { forkCursorName } from '../../store/catalog/forks.ts';
import { requireEnabledLevel } from '../../store/catalog/format-level.ts';
import { openCursor } from '../../store/catalog/positions.ts';
import {
  type BucketRecord,
  bucketCodec,
  bucketKey,
  type Fork,
  isFork,
  isPartialFork,
} from '../../store/catalog/records/bucket.ts';
import { versionsIn } from '../../store/catalog/records/version.ts';
import { isEmptyRange, readRecord } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { countForQuota } from '../../store/maintenance/pending-quotas.ts';
import type { ForkDependencies } from './dependencies.ts';
import { Filling, noObjects } from './filling.ts';
import { discardFork } from './remove.ts';
import { findSource, newFork } from './source.ts';

/** See `ForkService.forkBucket`. */
export async function* forkBucket(
  deps: ForkDependencies,
  request: ForkRequest,
  { rightsIn, ...call }: CallerOptions,
): AsyncGenerator<JobProgress> {
  const { context, jobs } = deps;
  const { kv } = context;
  const { bucket, prefix, name } = request;
  checkBucketName(name);
  refuseReservedName(name);
  if (prefix !== '') checkKey(prefix);
  const rights = await rightsIn?.(bucket, call);
  if (rights?.mayList(prefix) === false) throw denied('s3:ListBucket for the prefix');
  if ((await rightsIn?.(name, call))?.mayCreate() === false) throw denied(`s3:CreateBucket for ${name}`);
  await requireEnabledLevel(kv, dataSetsLevel, 'A fork', call);
  const source = await findSource(kv, bucket, call);
  await deps.sites.awaitWriters(source, call);
  if (await isEmptyRange(kv, versionsIn(source.id, prefix), call)) throw noObjects(bucket, prefix);
  const fork = newFork(context, source, request);
  const earlier = await findEarlierAttempt(kv, fork, call);
  // This only checks the limit, which does not apply to buckets that are filled before they are protected.
  await planNewBucket(kv, fork.id, { ...call, isLimited: true });
  const scope = JSON.stringify([source.id, prefix, fork.fork.isReadOnly]);
  const id = jobs.start({ kind: 'fork', bucket: name, unit: 'records', scope }, async (job) => {
    if (earlier !== undefined) await discardFork(deps, earlier, { signal: job.signal });
    await protect(deps, await fill(deps, { source, fork, rights }, job), job);
  });
  yield* jobs.follow(id, call);
}

/** Returns the unfinished fork that the same request has left. Rejects if any other bucket has the name. */
async function findEarlierAttempt(kv: Kv, { name, fork }: Fork, call: CallOptions): Promise<Fork | undefined> {
  const found = (await readRecord(kv, bucketCodec, bucketKey(name), call))?.record;
  if (found === undefined) return undefined;
  if (isFork(found) && isPartialFork(found) && found.fork.bucket === fork.bucket && found.fork.prefix === fork.prefix)
    return found;
  throw new CopysetError('already_exists', `Bucket ${name} exists, and a fork is always a new bucket`, {
    details: { hint: 'choose another name' },
  });
}

type Task = { readonly source: BucketRecord; readonly fork: Fork; readonly rights: BucketRights | undefined };

async function fill(deps: ForkDependencies, { fork, ...task }: Task, job: JobControl): Promise<BucketRecord> {
  const { kv } = deps.context;
  const call = { signal: job.signal };
  try {
    // The cursor comes first, because an unfinished fork without one counts as abandoned.
    const from = (await kv.status(call)).revision;
    await openCursor(kv, forkCursorName(fork.fork), { ...call, from });
    await deps.sites.addBucket(fork, { ...call, staysHere: true });
    // A protected pair gives the bucket another id.
    const { record, ...stored } = await findBucket(kv, fork.name, call);
    if (record.fork?.id !== fork.fork.id)
      throw new CopysetError('conflict', `Another command has replaced bucket ${fork.name}`);
    const added = { ...stored, record: { ...record, fork: record.fork } };
    return await new Filling(
      deps.context,
      { ...task, fork: added, from, catalogShares: deps.catalogShares },
      job,
    ).run();
  } catch (error) {
    // The coordinator removes whatever this leaves.
    await discardFork(deps, fork, call).catch(throwIfBug);
    throw error;
  }
}

/** Gives the finished fork its quota and its sites. Background jobs repeat both until they succeed. */
async function protect({ context, jobs, sites }: ForkDependencies, fork: BucketRecord, job: JobControl): Promise<void> {
  const call = { signal: job.signal };
  const warn = (lack: string) => (error: unknown) => {
    throwIfBug(error);
    const problem = `the fork is complete, but ${lack} yet: ${toCopysetError(error).message}`;
    job.find({ where: `s3://${fork.name}`, problem: `${problem}. The store keeps trying; see ${cmd`copyset status`}` });
  };
  if (fork.pendingQuotaBytes !== undefined)
    await countForQuota(context, jobs, fork.name, call).catch(warn('has no quota'));
  await sites.replicateFork(fork, call).catch(warn('is not replicated'));
}

function denied(permission: string): CopysetError {
  return new CopysetError('access.denied', `Access denied: a fork is a copy, so this key also needs ${permission}`, {
    details: { action: 'admin:forkBucket', hint: 'an administrator can change the policy with `copyset key set`' },
  });
}
