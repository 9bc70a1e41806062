import { describe, expect, onTestFinished, test } from 'vitest';
import { EtcdMeter } from '../../../../test/support/etcd-meter.ts';
import { startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { expectStatedCosts } from '../conformance/costs.conformance.ts';
import { openEtcdKv } from './etcd-kv.ts';
import { metricIn, readMetrics } from './metrics.ts';

const missing = whyNoEtcd();
if (missing !== undefined) test.skip(`etcd: skipped: ${missing}`);

const options = { prefix: utf8('store/'), clock: systemClock, callTimeoutMs: 60_000 };

async function newStore() {
  const etcd = await startEtcd('--unsafe-no-fsync');
  onTestFinished(() => etcd.stop());
  const kv = await openEtcdKv({ ...options, endpoints: [etcd.endpoint] });
  onTestFinished(() => kv.close());
  const metric = async (name: string) => Number(metricIn(await readMetrics(etcd.endpoint, options, {}), name));
  return { kv, metric };
}

function puts(prefix: string, count: number, bytes: number) {
  return Array.from({ length: count }, (_, at) => ({ key: utf8(`${prefix}/${at}`), value: new Uint8Array(bytes) }));
}

describe.skipIf(missing !== undefined)('the costs of etcd', { timeout: 300_000 }, () => {
  test('calls visit as few keys as the contract states', async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = stack.adopt(await startEtcd('--unsafe-no-fsync'), (each) => each.stop());
    const meter = stack.use(await EtcdMeter.start(etcd.endpoint));
    const keysPerWindow = 64;
    const kv = await openEtcdKv({ ...options, keysPerWindow, endpoints: [meter.endpoint] });
    stack.defer(() => kv.close());
    // Windows differ in size, so the resolution is one window for each call.
    await expectStatedCosts(kv, { read: async () => meter.total.visitedKeys, resolution: 20 * keysPerWindow }, 1_000);
  });

  // etcd does not count what a watch reads, but it allocates memory for each record.
  test('a page of changes costs the same in a long log', async () => {
    const { kv, metric } = await newStore();
    const allocationsAfter = async (commits: number) => {
      for (let at = 0; at < commits; at++) await kv.commit({ put: puts(`k${at}`, 100, 1_000) });
      const before = await metric('go_memstats_mallocs_total');
      expect(await kv.changes(0, 10)).toHaveLength(10);
      return (await metric('go_memstats_mallocs_total')) - before;
    };
    const inShortLog = await allocationsAfter(50);
    expect(await allocationsAfter(200)).toBeLessThan(2 * inShortLog);
  });

  test('records that exceed one answer can be read, and not every trim compacts them', async () => {
    const { kv, metric } = await newStore();
    await kv.commit({ put: puts('a', 64, 1) });
    for (let at = 0; at < 280; at++) await kv.commit({ put: puts(`b${at}`, 2, 500_000) });
    expect((await kv.range({ from: utf8(''), limit: 1_000 })).entries.length).toBe(64 + 9);
    expect((await kv.changes(0, 1_000)).length).toBe(1 + 5);
    expect(await kv.verify()).toMatchObject({ records: 64 + 560, problems: [] });

    await kv.space();
    await kv.trim(10);
    await kv.trim(20);
    expect((await kv.status()).trimmedTo).toBe(20);
    expect(await metric('etcd_debugging_mvcc_compact_revision')).toBe(10);
  });
});
