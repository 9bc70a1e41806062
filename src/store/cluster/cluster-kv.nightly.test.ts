import { expect, test } from 'vitest';
import { flipBitInEtcd } from '../../../test/support/etcd-damage.ts';
import { startEtcdCluster, whyNoEtcdCluster } from '../../../tools/engines/etcd-cluster.ts';
import { utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { systemRandom } from '../../base/random.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import { keyPrefixes } from '../catalog/codec.ts';
import { openEtcdKv } from '../kv/etcd/etcd-kv.ts';
import { joinCluster } from './join.ts';

const missing = whyNoEtcdCluster();

test.skipIf(missing !== undefined)(
  `a node forgets a stale setting that it has read from a diverged member of etcd${missing ? `: ${missing}` : ''}`,
  { timeout: 120_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const [first, second] = stack.use(await startEtcdCluster()).members;
    const open = async (endpoint: string) =>
      stack.adopt(await openEtcdKv({ endpoints: [endpoint], prefix: utf8('store/') }), (kv) => kv.close());
    const [database, other] = [await open(first.endpoint), await open(second.endpoint)];
    const identity = { name: 'a', process: newId<ProcessId>(systemRandom), endpoint: 'http://a', report: {} };
    const surroundings = { clock: systemClock, random: systemRandom, log: silentLog };
    const node = await joinCluster({ ...identity, ...surroundings, database, leaseMs: 600_000 });
    stack.defer(() => node.leave());
    const key = utf8(`${keyPrefixes.accessKey}reader`);
    const guard = { key: utf8('~guard'), value: utf8('as expected') };
    await other.commit({ put: [guard, { key, value: utf8('allowed') }] });

    await flipBitInEtcd(first.folder, guard.value);
    await other.commit({ put: [{ key: utf8('~later'), value: utf8('write') }] });
    await other.commit({ expect: [{ kind: 'value', ...guard }], put: [{ key, value: utf8('revoked') }] });
    expect(await node.kv.get(key)).toMatchObject({ value: utf8('allowed') });
    await other.verify();
    await node.membership.refresh();
    expect(await node.kv.get(key)).toMatchObject({ value: utf8('revoked') });
  },
);
