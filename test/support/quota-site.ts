/** Nodes that write to one bucket of an in-memory catalog. Each call of the catalog takes simulated time. */
import { toCopysetError } from '../../src/base/errors.ts';
import { seededRandom } from '../../src/base/random.ts';
import type { BucketId, ProcessId } from '../../src/contracts/storage/ids.ts';
import { addBucket, findBucket } from '../../src/store/catalog/buckets.ts';
import { setQuota } from '../../src/store/catalog/quotas.ts';
import { epochKey } from '../../src/store/catalog/records/layout-entry.ts';
import { leaseCodec, nodeKeys } from '../../src/store/catalog/records/lease.ts';
import { Stamps } from '../../src/store/catalog/stamps.ts';
import { deleteMarker, type NewVersion, putVersion } from '../../src/store/catalog/versions.ts';
import { type Commit, type Kv, withCommit } from '../../src/store/kv/kv.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { SimTime } from './sim-clock.ts';

export const bucketId = '00000000000000aa' as BucketId;
export const guard = { classId: 3, epoch: Uint8Array.of(7) };

export function newVersion(key: string, bytes: number): NewVersion {
  return { ...deleteMarker(key), isDeleteMarker: false, classId: guard.classId, bytes };
}

/** Resolves with false if the quota refuses the write. */
export async function fits(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (toCopysetError(error).details.reason === 'quota') return false;
    throw error;
  }
}

type SiteOptions = {
  readonly nodes: number;
  readonly seed?: number;
  /** It runs after each successful commit of a node, before anything else happens. */
  readonly onCommit?: (commit: Commit) => Promise<void>;
};

async function newCatalog({ nodes }: SiteOptions): Promise<Kv> {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const id = '0123456789abcdef';
  await kv.commit({ put: [{ key: epochKey(guard.classId), value: guard.epoch }] });
  for (let number = 0; number < nodes; number++) {
    const value = leaseCodec.encode({ token: 1, process: id as ProcessId, endpoint: 'http://node', number });
    await kv.commit({ put: [{ key: nodeKeys(`node-${number}`).lease, value }] });
  }
  const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
  await addBucket(kv, { id: bucketId, name: 'models', createdAtMs: 0, ...rule });
  return kv;
}

export type QuotaSite = Awaited<ReturnType<typeof startQuotaSite>>;

/** A read takes 1 to 3 ms, and a commit 10 to 30 ms. */
export async function startQuotaSite(options: SiteOptions) {
  const [catalog, time, random] = [await newCatalog(options), new SimTime(), seededRandom(options.seed ?? 1)];
  const clock = time.clock();
  const counts = { commits: 0, failed: 0, entries: 0 };
  const delayed = async <T>(minMs: number, call: () => Promise<T>) => {
    await clock.sleep(minMs * (1 + 2 * random.float()));
    return call();
  };
  const commit = async (change: Commit) => {
    const result = await catalog.commit(change);
    counts.commits += 1;
    if (result.committed) await options.onCommit?.(change);
    else counts.failed += 1;
    return result;
  };
  const kv: Kv = {
    ...withCommit(catalog, (change) => delayed(10, () => commit(change))),
    get: (key) => delayed(1, () => catalog.get(key)),
    range: async (query) => {
      const result = await delayed(1, () => catalog.range(query));
      counts.entries += result.entries.length;
      return result;
    },
  };
  const stamps = Array.from({ length: options.nodes }, (_, number) => new Stamps(clock, 0, number));
  const bucket = () => findBucket(catalog, 'models');
  return {
    /** Calls of `catalog` take no time, and are not counted. */
    catalog,
    kv,
    clock,
    random,
    counts,
    stamps,
    bucket,
    run: <T>(work: Promise<T>) => time.run(work, 3_600_000, 'the writers'),
    limit: (bytes: number | undefined, through = kv) => setQuota(through, 'models', bytes, { clock }),
    put: async (node: Stamps, key: string, bytes: number) =>
      fits(putVersion(kv, { bucket: await bucket(), version: newVersion(key, bytes), stamps: node, guard })),
  };
}
