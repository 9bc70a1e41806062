/**
 * Removes a fork with its objects. A read-only fork first becomes partial again, so that no client in any site reads
 * its remaining objects. From then on it is like one whose filling has failed, and any node may finish its removal.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { allDone } from '../../base/async/promises.ts';
import { CopysetError, needsForce, unlessNotFound } from '../../base/errors.ts';
import type { JobProgress } from '../../base/jobs/job-progress.ts';
import { cmd } from '../../base/shell.ts';
import { counted, firstNames } from '../../base/text/counted.ts';
import { KiB } from '../../base/units.ts';
import type { CallerOptions } from '../../contracts/admin/bucket-rights.ts';
import { type ForkService, isRemovedWhole } from '../../contracts/admin/fork-service.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { forkCursorName } from '../../store/catalog/forks.ts';
import { planVersions, removing } from '../../store/catalog/plan-versions.ts';
import { removeCursor } from '../../store/catalog/positions.ts';
import {
  type BucketRecord,
  bucketCodec,
  type Fork,
  isFork,
  isPartialFork,
  tracksUsage,
} from '../../store/catalog/records/bucket.ts';
import { type VersionRecord, versionCodec, versionsIn } from '../../store/catalog/records/version.ts';
import { isReplicated, requireHome } from '../../store/catalog/replicated.ts';
import { type Stored, scanPages, transact, unchanged } from '../../store/catalog/stored.ts';
import { changeQuota } from '../../store/maintenance/pending-quotas.ts';
import { batchesOf } from './batches.ts';
import type { ForkDependencies } from './dependencies.ts';

/** In a replicated bucket, each version needs an expectation, a delete and a tombstone, and may have a queued move. */
const batchLimits = { entries: 24, bytes: 256 * KiB };

/** See `ForkService.removeFork`. */
export async function* removeFork(
  deps: ForkDependencies,
  { bucket: name, force }: Parameters<ForkService['removeFork']>[0],
  options: CallerOptions,
): AsyncGenerator<JobProgress> {
  const { context, jobs, sites } = deps;
  const call = { signal: options.signal };
  const { record: bucket } = await findBucket(context.kv, name, call);
  if (!isFork(bucket) || !isRemovedWhole(bucket.fork))
    throw new CopysetError('request.invalid', `Bucket ${name} is not a read-only fork`, {
      details: { hint: `empty it, and then run ${cmd`copyset bucket rm ${name}`}` },
    });
  await sites.requireDeletable(bucket, call);
  if (force !== true && !isPartialFork(bucket)) await refuseIfUsed(deps, bucket, options);
  const id = jobs.start({ kind: 'fork-removal', bucket: name, unit: 'records' }, (job) =>
    removeWhole(deps, bucket, { signal: job.signal, onRemoved: (versions) => job.advance(versions) }),
  );
  yield* jobs.follow(id, call);
}

async function refuseIfUsed(deps: ForkDependencies, { name, fork }: Fork, { rightsIn, ...call }: CallerOptions) {
  const urls = await deps.findCheckpoints(fork.id, call);
  if (urls.length === 0) return;
  const named: string[] = [];
  for (const url of urls) {
    const [bucket = '', ...path] = url.slice('s3://'.length).split('/');
    if ((await rightsIn?.(bucket, call))?.mayList(path.join('/')) !== false) named.push(url);
  }
  const list = named.length === 0 ? '' : `: ${firstNames(named, urls.length)}`;
  throw needsForce([`Bucket ${name} is the data of ${counted(urls.length, 'checkpoint')}${list}.`]);
}

function madePartial(bucket: BucketRecord): BucketRecord {
  requireHome(bucket);
  const settingsCount = isReplicated(bucket) ? (bucket.settingsCount ?? 0) + 1 : bucket.settingsCount;
  return { ...bucket, fork: bucket.fork && { ...bucket.fork, atMs: undefined }, settingsCount };
}

type Storage = Pick<ForkDependencies, 'context' | 'jobs' | 'store'>;
type Discarding = CallOptions & { readonly onRemoved?: ((versions: number) => void) | undefined };

/** Nothing else deletes the objects of a read-only fork, so this must work in a full catalog. */
export async function removeWhole(deps: Storage, fork: Fork, options: Discarding): Promise<void> {
  const { kv } = deps.context;
  const call = { signal: options.signal, bucketIds: new Map([[fork.name, fork.id]]) };
  const attempt = async () => {
    const stored = await findBucket(kv, fork.name, call);
    const put = [{ key: stored.key, value: bucketCodec.encode(madePartial(stored.record)) }];
    return { commit: { expect: [unchanged(stored)], put, isEssential: true }, value: undefined };
  };
  await transact(kv, attempt, call);
  await discardFork(deps, fork, options);
}

/**
 * Stops the filling of a fork, and removes the fork if it is partial. It does nothing to a fork that was finished
 * first, or to another bucket that has taken the name. Several nodes may run it at once.
 */
export async function discardFork(
  deps: Storage,
  { name, fork }: Fork,
  { onRemoved, ...call }: Discarding,
): Promise<void> {
  const { kv } = deps.context;
  await removeCursor(kv, forkCursorName(fork), call);
  for (;;) {
    const stored = await findBucket(kv, name, call).catch(unlessNotFound);
    if (stored?.record.fork?.id !== fork.id || !isPartialFork(stored.record)) return;
    requireHome(stored.record);
    if (tracksUsage(stored.record)) await changeQuota(deps, { bucket: name }, call);
    else if (await removeVersions(deps, stored, { ...call, onRemoved })) {
      const same = { ...call, bucketIds: new Map([[name, stored.record.id]]) };
      return await deps.store.deleteBucket(name, same).catch(unlessNotFound);
    }
  }
}

/** Resolves with false if the bucket or one of its versions has changed meanwhile. */
async function removeVersions(
  { context: { kv, stamps } }: Storage,
  bucket: Stored<BucketRecord>,
  { onRemoved, ...call }: Discarding,
): Promise<boolean> {
  const remove = async (versions: readonly Stored<VersionRecord>[]) => {
    const request = { cause: 'forkRemoval', changes: versions.map(removing), stamps } as const;
    const plan = await planVersions(kv, bucket.record, request, call);
    // The tombstones of a batch can exceed what a full catalog accepts, but they replace larger records.
    const commit = { ...plan, expect: [unchanged(bucket), ...plan.expect], isEssential: true };
    const { committed } = await kv.commit(commit, call);
    if (committed) onRemoved?.(versions.length);
    return committed;
  };
  for await (const page of scanPages(kv, versionsIn(bucket.record.id), call)) {
    const versions = page.map(({ key, value }) => ({ key, value, record: versionCodec.decode(value) }));
    if ((await allDone([...batchesOf(versions, batchLimits)].map(remove))).includes(false)) return false;
  }
  return true;
}
