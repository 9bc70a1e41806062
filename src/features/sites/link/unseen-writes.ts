/**
 * A client that has written through this site must read its write here, although another site has committed it. The
 * link usually brings the write back within a round trip, but it may be far behind or cut.
 *
 * 1. Before this site passes on the answer to a forwarded write, it waits up to ten seconds for its link.
 * 2. If that is not enough, it records the keys in the bucket as *unseen writes*, and then passes on the answer.
 * 3. The guard (guard.ts) serves no request for those keys from this site's copy.
 * 4. A job catches up with the other site, and then removes the entries that it had read before it began.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { deadline } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import type { BackgroundJob, JobRules, Round } from '../../../base/jobs/runner.ts';
import { dayMs } from '../../../base/units.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { changeBucket, findBucket } from '../../../store/catalog/buckets.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { isReplica, isReplicated, type ReplicatedBucket, sourcesOf } from '../../../store/catalog/replicated.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import type { ForwardedWrite } from '../replication.ts';
import { ignorePassing, withCurrentRoles } from '../roles/agree.ts';
import { type CatchUp, catchUpWith } from '../roles/catch-up.ts';
import { withUnseenWrites } from './unseen-keys.ts';

const maxWaitMs = 10_000;
const pauseMs = 250;

/**
 * Returns the source from which this site receives the writes of `site`: that site itself if this site reads its log,
 * and otherwise the home. Returns undefined if this site is the home and does not read that log.
 */
export function sourceFor(bucket: ReplicatedBucket, site: string | undefined): string | undefined {
  if (site !== undefined && sourcesOf(bucket.sites).includes(site)) return site;
  return isReplica(bucket) ? bucket.sites.home : undefined;
}

/** The keys that wait for the same commit. */
type Batch = { readonly keys: Set<string>; stored?: Promise<unknown> };

export class UnseenWrites {
  readonly #deps: SiteDependencies & { readonly catchUp: CatchUp };
  /** The batches by bucket and site. Concurrent requests share a commit, because all of them change one record. */
  readonly #waiting = new Map<string, Batch>();
  readonly #committing = new Semaphore('commits of unseen writes', 1, Number.POSITIVE_INFINITY);

  constructor(deps: SiteDependencies & { readonly catchUp: CatchUp }) {
    this.#deps = deps;
  }

  /** Runs steps 1 and 2. See `Replication.awaitForwarded`. */
  async awaitOrRecord(write: ForwardedWrite, options: CallOptions): Promise<boolean> {
    const hasArrived = await this.#arrivesSoon(write, options);
    if (hasArrived || write.keys.length === 0) return hasArrived;
    const name = `${write.bucket} ${write.site}`;
    const batch = this.#waiting.getOrInsertComputed(name, (): Batch => ({ keys: new Set() }));
    for (const key of write.keys) batch.keys.add(key);
    batch.stored ??= this.#committing.use(1, () => {
      this.#waiting.delete(name);
      return this.#record({ ...write, keys: [...batch.keys] });
    });
    await batch.stored;
    return false;
  }

  async #arrivesSoon({ bucket: name, site, isGrant }: ForwardedWrite, options: CallOptions): Promise<boolean> {
    const deps = this.#deps;
    using limit = deadline(deps.context.clock, maxWaitMs, `catching up with site ${site}`, options);
    const catchUp = async (bucket: BucketRecord) => {
      if (!isReplicated(bucket)) return true;
      // With `readsLatest`, each read catches up or goes to the home.
      if (isGrant === true && bucket.sites.readsLatest === true) return true;
      // A scan takes long, and may end at a position before the write.
      if (bucket.sites.isIncomplete === true) return false;
      const source = sourceFor(bucket, site);
      if (source !== undefined) await deps.catchUp.withSite(bucket, source, limit);
      return true;
    };
    return (await withCurrentRoles(deps, name, catchUp, limit).catch(throwIfBug)) === true;
  }

  async #record({ bucket: name, site, keys }: ForwardedWrite): Promise<void> {
    const { context, stopping, onNewRoles } = this.#deps;
    const added = { id: newId<string>(context.random), site, keys };
    const add = (bucket: BucketRecord) =>
      isReplicated(bucket) ? { ...bucket, unseenWrites: withUnseenWrites(bucket.unseenWrites ?? [], added) } : bucket;
    await changeBucket(context.kv, name, add, { signal: stopping });
    onNewRoles();
  }
}

/** Starts the job of step 4 for the writes that `site` has answered. */
export function watchUnseenWrites(deps: SiteDependencies, bucket: string, site: string): BackgroundJob {
  const rules: JobRules = { on: 'coordinator', withOldCatalog: 'run', pauseMs, isUrgent: true, stalledAfterMs: dayMs };
  const round: Round = (call) => forgetWhenSeen(deps, { bucket, site }, call).catch(ignorePassing);
  return deps.runner.group({ subject: { bucket, site } }).every('unseen writes', rules, round);
}

async function forgetWhenSeen(deps: SiteDependencies, write: Omit<ForwardedWrite, 'keys'>, options: CallOptions) {
  const { kv } = deps.context;
  const { record: bucket } = await findBucket(kv, write.bucket, options);
  const ids = new Set(bucket.unseenWrites?.filter(({ site }) => site === write.site).map(({ id }) => id));
  if (!isReplicated(bucket) || ids.size === 0) return;
  const site = sourceFor(bucket, write.site);
  if (site !== undefined) await catchUpWith({ deps, bucket, site }, options);
  const remove = (now: BucketRecord) => {
    const left = now.unseenWrites?.filter(({ id }) => !ids.has(id)) ?? [];
    return { ...now, unseenWrites: left.length === 0 ? undefined : left };
  };
  await changeBucket(kv, bucket.name, remove, options);
}
