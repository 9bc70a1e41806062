/** Creates, deletes, finds and lists buckets in a site that may belong to a protected pair; see roles/names. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { isCopysetError } from '../../../base/errors.ts';
import {
  allBuckets,
  type BucketCall,
  changeBucket,
  findBucket,
  placeBucket,
  stillReplicated,
} from '../../../store/catalog/buckets.ts';
import { type BucketRecord, storedAs } from '../../../store/catalog/records/bucket.ts';
import { isReplicated, isUnsettled, requireHome } from '../../../store/catalog/replicated.ts';
import { newBucketRecord } from '../../../store/object/buckets.ts';
import { bucketInfo } from '../../../store/object/info.ts';
import type { NewBucket, ObjectStore } from '../../../store/object/store.ts';
import { rolesChanged } from '../protocol/problems.ts';
import { withCurrentRoles } from '../roles/agree.ts';
import { deleteInPair } from '../roles/delete-bucket.ts';
import { createBucket } from '../roles/names/create-bucket.ts';
import { lookUpName } from '../roles/names/messages.ts';
import { type NameDependencies, proveOrAsk } from '../roles/names/partner.ts';
import { fetchCopy, listInPair, refuseIfReserved, settling } from '../roles/names/read-names.ts';
import { nameIsElsewhere } from '../roles/names/reservations.ts';
import { belongsToPair } from '../roles/protect.ts';
import type { RoleExchange } from '../roles/role-exchange.ts';
import { withoutProof } from '../roles/sets/leases.ts';
import type { Pair } from '../roles/sets/records.ts';

type Dependencies = NameDependencies & { readonly exchange: RoleExchange };

export function pairBuckets(deps: Dependencies, store: ObjectStore) {
  return {
    createBucket: async (name, options = {}) => {
      const call = { signal: options.signal };
      if ((await deps.readGroup(call))?.partner === undefined) return await store.createBucket(name, options);
      const bucket = await newBucketRecord(deps.context, name, options);
      const created = await createBucket(deps, { bucket }, call);
      const isCreatedHere =
        created.sites === undefined || created.sites.self === (await deps.readGroup(call))?.self.name;
      if (!isCreatedHere && choosesStorage(options)) await storeCopyAs(deps, { ...bucket, id: created.id }, call);
      return bucketInfo(created);
    },
    deleteBucket: (name, options = {}) => deleteBucket(deps, store, name, options),
    listBuckets: async (options = {}) => {
      const { page = allBuckets, signal } = options;
      const listed = deps.exchange.isAlone ? undefined : await listInPair(deps, page, { signal });
      return listed ?? (await store.listBuckets(options));
    },
  } satisfies Partial<ObjectStore>;
}

/** Wraps `headBucket`, so that it shows no bucket that a failover could take back, and misses none of the pair. */
export function headInPair(deps: Dependencies, head: ObjectStore['headBucket']): ObjectStore['headBucket'] {
  return async (name, options) => {
    const call = { signal: options?.signal };
    let pause: ReturnType<typeof settling> | undefined;
    for (let proven: Pair | undefined; ;) {
      try {
        const info = await head(name, options);
        if (info.isUnsettled !== true) return info;
      } catch (error) {
        if (deps.exchange.isAlone || !isCopysetError(error, 'not_found')) throw error;
        if (proven !== undefined) {
          await refuseIfReserved(deps, proven, name, call);
          throw error;
        }
        const { pair, answer } = await proveOrAsk(deps, { question: lookUpName, request: { name } }, call);
        if (pair === undefined) throw error;
        if (answer !== undefined) {
          if (answer.isOnlyThere === true) throw nameIsElsewhere(name, pair.partner, 'site.not_home');
          if (answer.bucket === undefined) throw error;
          if (!(await fetchCopy(deps, answer.bucket, pair.partner, call))) throw withoutProof(pair.partner);
        }
        proven = pair;
        continue;
      }
      pause ??= settling(deps, call);
      await pause(name);
      proven = undefined;
    }
  };
}

function choosesStorage({ set = {}, classId }: NewBucket): boolean {
  return (classId ?? set.copies ?? set.writeQuorum ?? set.blockBytes) !== undefined;
}

/** Each site stores a bucket in its own way, so the options of a command apply in the site where it runs. */
async function storeCopyAs({ context }: Dependencies, wanted: BucketRecord, options: CallOptions): Promise<void> {
  const { kv, stamps } = context;
  const { name, id } = wanted;
  const { blockBytes, ...placement } = storedAs(wanted);
  const call: BucketCall = { ...options, bucketIds: new Map([[name, id]]) };
  await changeBucket(kv, name, (bucket) => ({ ...bucket, blockBytes }), call);
  await placeBucket(kv, name, { placement, stamp: stamps.next().stamp }, call);
}

/** See `Replication.requireDeletable`. */
export async function requireDeletable(deps: Dependencies, bucket: BucketRecord, options: CallOptions): Promise<void> {
  requireHome(bucket);
  const group = await deps.readGroup(options);
  if (isReplicated(bucket) && !(group && belongsToPair(bucket, group))) throw stillReplicated(bucket.name);
}

async function deleteBucket(deps: Dependencies, store: ObjectStore, name: string, options: BucketCall): Promise<void> {
  const call = { signal: options.signal };
  const group = await deps.readGroup(call);
  if (group === undefined) return await store.deleteBucket(name, options);
  // The id is fixed now, so that a repeated attempt cannot delete a bucket that has taken the name meanwhile.
  const { id } = (await findBucket(deps.context.kv, name, options)).record;
  const same = { ...call, bucketIds: new Map([[name, id]]) };
  const pause = settling(deps, call);
  const attempt = async () => {
    let { record: bucket } = await findBucket(deps.context.kv, name, same);
    // Of two requests, only the one that has marked the bucket deletes it.
    while (isUnsettled(bucket)) {
      await pause(name);
      bucket = (await findBucket(deps.context.kv, name, same)).record;
    }
    if (isReplicated(bucket) && belongsToPair(bucket, group)) return await deleteInPair(deps, bucket, call);
    await store.deleteBucket(name, same).catch((error: unknown) => {
      const wasJustProtected = !isReplicated(bucket) && isCopysetError(error) && error.details.what === 'replicated';
      throw wasJustProtected ? rolesChanged(name) : error;
    });
  };
  await withCurrentRoles(deps, name, attempt, call);
}
