/**
 * What requests, heartbeats and garbage collection cost in a real database. Operations run one at a time, because the
 * nodes of a large site cannot batch their operations with those of other nodes.
 */
import { utf8 } from '../../src/base/bytes.ts';
import { newId, type ProcessId, type VolumeId } from '../../src/base/ids.ts';
import { systemRandom } from '../../src/base/random.ts';
import { bodyOf } from '../../src/features/hub/hub-bucket.ts';
import { findBucket } from '../../src/store/catalog/buckets.ts';
import { findCurrent } from '../../src/store/catalog/find-version.ts';
import { maxNodes, readSiteState } from '../../src/store/catalog/nodes.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from '../../src/store/catalog/records/lease.ts';
import { openEtcdKv } from '../../src/store/kv/etcd/etcd-kv.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { openPostgresKv } from '../../src/store/kv/postgres/postgres-kv.ts';
import { startMemoryStorage } from '../../test/support/memory-storage.ts';
import type { Engine } from '../../tools/engines/engine.ts';
import { etcd } from '../../tools/engines/etcd.ts';
import { type CpuTime, cpuTimeOf } from './cpu-time.ts';

export type CatalogCosts = Readonly<Record<'read' | 'write' | 'heartbeat' | 'collection', CpuTime>>;

const writes = 1_000;
const objects = 20_000;

export async function measureCatalog(engine: Engine, disksPerNode: number): Promise<CatalogCosts> {
  await using stack = new AsyncDisposableStack();
  const running = stack.adopt(await engine.start(), (each) => each.stop());
  const url = String(running.options.catalog);
  const opening =
    engine === etcd
      ? openEtcdKv({ endpoints: [new URL(url).host], prefix: utf8('limits/') })
      : openPostgresKv({ url, schema: 'limits' });
  const kv = stack.adopt(await opening, (each) => each.close());
  const { store, collector } = await startMemoryStorage({ volumes: 3, kv });
  await store.createBucket('bucket');
  const put = (key: string) => store.put('bucket', key, { body: bodyOf(utf8(key)), headers: { metadata: {} } });

  const write = await cpuTimeOf(writes, (at) => put(`measured/${at}`));
  const bucket = await findBucket(kv, 'bucket');
  const read = await cpuTimeOf(writes, (at) => findCurrent(kv, bucket.record, `measured/${at}`));
  for (let stored = 1.5 * writes; stored < objects; stored += 100)
    await Promise.all(Array.from({ length: 100 }, (_, at) => put(`more/${stored + at}`)));
  const collection = divided(await cpuTimeOf(2, () => collector.collect()), objects);
  await addNodes(kv, disksPerNode);
  return { read, write, collection, heartbeat: divided(await cpuTimeOf(100, () => readSiteState(kv)), maxNodes) };
}

function divided({ nodeUs, databaseUs }: CpuTime, by: number): CpuTime {
  return { nodeUs: nodeUs / by, databaseUs: databaseUs / by };
}

/** Writes the lease and the heartbeat of as many nodes as a site can have. */
async function addNodes(kv: Kv, disksPerNode: number): Promise<void> {
  for (let number = 0; number < maxNodes; number++) {
    const keys = nodeKeys(`node${number}`);
    const endpoint = `https://node${number}.example.com:9000`;
    const lease = leaseCodec.encode({ token: 1, process: newId<ProcessId>(systemRandom), endpoint, number });
    const volumes = Array.from({ length: disksPerNode }, () => newId<VolumeId>(systemRandom));
    const places = { address: `10.0.0.${number}:9100`, directory: '/var/lib/copyset', rack: `rack${number % 10}` };
    const heartbeat = heartbeatCodec.encode({ count: 1, seen: 1, volumes, endpoint, version: '0.2.0', ...places });
    const put = [
      { key: keys.lease, value: lease },
      { key: keys.heartbeat, value: heartbeat },
    ];
    await kv.commit({ put });
  }
}
