import { expect, test } from 'vitest';
import { present } from '../../base/assert.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { addBucket, changeBucket, findBucket } from './buckets.ts';
import type { BucketRecord } from './records/bucket.ts';
import { epochKey } from './records/layout-entry.ts';
import { tombstoneKey } from './records/version.ts';
import { continueStamps, realIdOf, Stamps, versionIdOf } from './stamps.ts';
import { deleteMarker, putVersion, removeVersion } from './versions.ts';

const id = '00000000000000aa' as BucketId;
const guard = { classId: 3, epoch: Uint8Array.of(7) };
const sites = { self: 'a', selfNumber: 0, home: 'a', replicas: ['b'], epoch: 1, changeCount: 1, lineage: id };

async function open(settings: Partial<BucketRecord>) {
  const memory = new MemoryKv({ random: seededRandom(1) });
  const counts = { conflicts: 0 };
  const kv = withCommit(memory, async (commit) => {
    const result = await memory.commit(commit);
    if (!result.committed) counts.conflicts += 1;
    return result;
  });
  const rule = { copies: 3, writeQuorum: 2, blockBytes: 1024, md5Etags: false };
  await addBucket(kv, { id, name: 'models', createdAtMs: 0, ...rule, ...settings });
  await kv.commit({ put: [{ key: epochKey(3), value: guard.epoch }] });
  const put = async (stamps: Stamps, key = 'a') => {
    const version = { ...deleteMarker(key), isDeleteMarker: false, classId: 3 };
    const outcome = await putVersion(kv, { bucket: await findBucket(kv, 'models'), version, stamps, guard });
    if (outcome.kind !== 'committed') throw new Error(outcome.kind);
    return outcome.version;
  };
  const remove = async (stamps: Stamps, versionId?: string) =>
    removeVersion(kv, await findBucket(kv, 'models'), 'a', { stamps, versionId });
  return { kv, counts, put, remove };
}

test.each<[string, Partial<BucketRecord>]>([
  ['versioning', { versioning: 'enabled' }],
  ['replicas', { sites }],
])('no id is issued twice in a bucket with %s, whatever the nodes and their clocks do', async (_, settings) => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = seededRandom(seed);
    const { kv, put, remove } = await open(settings);
    const nodes = [0, 1, 2].map((nodeNumber) => {
      const clock = { nowMs: 100_000, wallMs: () => clock.nowMs };
      return { nodeNumber, clock, stamps: new Stamps(clock, 0, nodeNumber) };
    });
    const issued = new Set<string>();
    const live: string[] = [];
    for (let step = 0; step < 50; step++) {
      const node = present(nodes[random.integer(nodes.length)], 'a node');
      const action = random.integer(7);
      // The clocks jump between few dates, so that they often return to one.
      if (action === 0) node.clock.nowMs = 100_000 * random.integer(3) + 500 * random.integer(2);
      else if (action <= 2) node.stamps = await continueStamps(kv, node.clock, node);
      else if (action <= 4) await remove(node.stamps, live.pop() ?? 'null');
      else {
        const version = await put(node.stamps);
        expect(issued.has(realIdOf(version)), `seed ${seed}, step ${step}`).toBe(false);
        expect(await kv.get(tombstoneKey(id, version))).toBeUndefined();
        issued.add(realIdOf(version));
        live.push(versionIdOf(version));
      }
    }
  }
});

test('the tombstone of a version from before the bucket had replicas covers no later write', async () => {
  const { kv, put, remove } = await open({});
  const clock = { wallMs: () => 5_000 };
  await put(new Stamps(clock));
  const restarted = await continueStamps(kv, clock);
  await changeBucket(kv, 'models', (bucket) => ({ ...bucket, sites }));
  await remove(new Stamps(clock, 0, 1));
  expect(await kv.get(tombstoneKey(id, await put(restarted)))).toBeUndefined();
});

test('nodes that overwrite different keys do not conflict', async () => {
  const { counts, put } = await open({ sites });
  let nowMs = 0;
  const nodes = [0, 1, 2].map((number) => new Stamps({ wallMs: () => nowMs }, 0, number));
  for (; nowMs < 10_000; nowMs += 2_000) await Promise.all(nodes.map((stamps, at) => put(stamps, `key${at}`)));
  expect(counts.conflicts).toBe(0);
});

test.each(['succeeds', 'fails', 'stalls'])(
  'concurrent writes share one raise of the bound if the first %s',
  async (first) => {
    const memory = new MemoryKv({ random: seededRandom(1) });
    let commits = 0;
    const kv = withCommit(memory, async (commit) => {
      if (++commits > 1 || first === 'succeeds') return await memory.commit(commit);
      return await new Promise<never>((_, reject) => first === 'fails' && reject(new Error('failed')));
    });
    const clock = { wallMs: () => 5_000 };
    const stamps = new Stamps(clock, 0, 0, systemClock);
    const reserve = () => stamps.reserve(kv, stamps.next().stamp, {});
    void Promise.allSettled([reserve()]);
    await Promise.all(Array.from({ length: 49 }, reserve));
    expect(commits).toBe(first === 'succeeds' ? 1 : 2);
    expect((await continueStamps(kv, clock)).next().stamp).toBeGreaterThan(stamps.next().stamp);
  },
);
