import { expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import type { ProcessId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { readSiteState, setMaintenance } from './nodes.ts';
import { heartbeatCodec, leaseCodec, nodeKeys } from './records/lease.ts';

test('reading the nodes again decodes only the changed records, and gives the same as a first read', async () => {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const write = (name: string, count: number, isReleased = false) => {
    const lease = leaseCodec.encode({ token: 1, process: '0'.repeat(16) as ProcessId, endpoint: name, isReleased });
    const put = [
      { key: nodeKeys(name).lease, value: lease },
      { key: nodeKeys(name).heartbeat, value: heartbeatCodec.encode({ count }) },
    ];
    return kv.commit({ put });
  };
  for (const name of ['a', 'b', 'c', 'd']) await write(name, 1);
  const { nodes: known } = await readSiteState(kv);
  await setMaintenance(kv, 'a', true);
  await write('b', 2);
  await write('c', 1, true);
  await kv.commit({ delete: [nodeKeys('d').heartbeat] });

  const state = await readSiteState(kv, { known });
  expect(state).toEqual(await readSiteState(kv));
  expect(state.nodes).toMatchObject([
    { name: 'a', isLive: true, isInMaintenance: true, heartbeat: { count: 1 } },
    { name: 'b', isLive: true, isInMaintenance: false, heartbeat: { count: 2 } },
    { name: 'c', isLive: false },
    { name: 'd', heartbeat: { count: 0 } },
  ]);
  expect(state.nodes[0]?.heartbeat).toBe(known[0]?.heartbeat);
  expect(state.nodes[1]?.lease).toBe(known[1]?.lease);
});
