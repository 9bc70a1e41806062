/** One of three members becomes a cluster of its own, with a copy of the store's keys. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { type EtcdMember, startEtcdCluster, whyNoEtcdCluster } from '../../../../tools/engines/etcd-cluster.ts';
import { utf8 } from '../../../base/bytes.ts';
import { numberOf, put } from '../conformance/support.conformance.ts';
import { type EtcdKv, openEtcdKv } from './etcd-kv.ts';

const missing = whyNoEtcdCluster();
if (missing !== undefined) test.skip(`a copy of etcd: skipped: ${missing}`);

const waiting = { timeout: 60_000 };

async function open(...members: readonly EtcdMember[]): Promise<EtcdKv> {
  const kv = await openEtcdKv({ endpoints: members.map(({ endpoint }) => endpoint), prefix: utf8('store/') });
  onTestFinished(() => kv.close());
  return kv;
}

const read = async (kv: EtcdKv) => numberOf(await kv.get(utf8('a')));
const states = async (kv: EtcdKv) => (await kv.members()).members.map(({ name, state }) => `${name} ${state}`);

describe.skipIf(missing !== undefined)('a copy of etcd', { timeout: 180_000 }, () => {
  test.each(['snapshot', 'force-new-cluster'] as const)('from %s is never used, and is named', async (how) => {
    await using cluster = await startEtcdCluster();
    const [first, second, third] = cluster.members;
    const [idle, idleAtFirst, writer] = [await open(...cluster.members), await open(first), await open(second)];
    await idle.commit({ put: [put('a', '1')] });
    expect(await idleAtFirst.members()).toMatchObject({
      redundancy: 'quorum',
      needed: 2,
      members: [1, 2, 3].map((at) => ({ state: 'up', hosts: [`127.0.0.1${at}`] })),
    });
    await first.restoreAlone(how);
    await expect.poll(() => writer.commit({ put: [put('a', '2')] }), waiting).toMatchObject({ committed: true });

    expect(await read(await open(...cluster.members)), 'a client that starts').toBe(2);
    expect(await read(await open(first, second)), 'a client that knows two members').toBe(2);
    expect(await read(idle), 'a client that has not noticed the restart').toBe(2);
    await expect(read(idleAtFirst)).rejects.toThrow('is a cluster of its own');
    await expect(open(first), 'a client that knows only the copy').rejects.toThrow('is a cluster of its own');
    for (const kv of [idle, writer]) expect(await states(kv)).toEqual(['db1 foreign', 'db2 up', 'db3 up']);

    await Promise.all([second.kill(), third.kill()]);
    for (let attempt = 0; attempt < 6; attempt++) await expect(read(idle)).rejects.toThrow();
    await expect(open(...cluster.members)).rejects.toThrow('has only 1 of the 3 addresses');
    expect(await read(await open(first)), 'the operator has chosen the copy').toBeLessThan(2);
  });
});
