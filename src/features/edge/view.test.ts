import { expect, test } from 'vitest';
import { hex } from '../../base/bytes.ts';
import { systemClock as clock, settlesWithin, steadyClock } from '../../base/clock.ts';
import { JobRunner } from '../../base/jobs/runner.ts';
import { createLog } from '../../base/observe/log.ts';
import { systemRandom as random } from '../../base/random.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import { versionCodec, versionKey, versionsIn } from '../../store/catalog/records/version.ts';
import { commitEach } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { MemoryKv } from '../../store/kv/memory/memory-kv.ts';
import { answering, type Peers } from '../sites/peers.ts';
import { syncEdge } from './site/messages.ts';
import { readChanges, readVersionPage } from './site/read-changes.ts';
import { Upstream } from './upstream.ts';
import { View, viewLimits } from './view.ts';

const id = '00000000000000b1' as BucketId;
const record = { id, name: 'b', createdAtMs: 0, copies: 1, writeQuorum: 1, blockBytes: 1, md5Etags: true };
const log = createLog({ level: 'error', clock, write: () => undefined });
const report = () => ({ budgetBytes: 0, usedBytes: 0, pinnedBytes: 0, missingBytes: 0 });

function put(number: number, etag = '') {
  const name = { key: String(number).padStart(6, '0'), stamp: 1, site: 0 };
  const flags = { homeEpoch: 0, isNull: true, isDeleteMarker: false, modifiedAtMs: 0 };
  const value = versionCodec.encode({ ...name, ...flags, bytes: 0, etag, classId: 1, blocks: [], metadata: {} });
  return { key: versionKey(id, name), value };
}

async function contentOf(kv: Kv): Promise<string> {
  const { entries } = await kv.range({ ...versionsIn(id), limit: 100_000 });
  return `${entries.length} ${entries.map(({ value }) => hex(value)).join()}`;
}

test('a write does not wait for another bucket, and a view ages although the clock is set back', async () => {
  const other = { ...record, id: '00000000000000b2' as BucketId, name: 'endless' };
  const method = answering(syncEdge, async ({ scanBucket }, _, options) => {
    await clock.sleep(1, options);
    const buckets = [record, other].map((each) => ({ record: each, behindMs: 0, readsLatest: false }));
    const page = scanBucket === id ? [] : undefined;
    return {
      buckets,
      page,
      changes: [],
      isRemoved: false,
      needsScan: false,
      hasMore: false,
      accountId: '',
      addresses: [],
    };
  });
  const peers: Pick<Peers, 'call'> = {
    call: (_, __, request, options = {}) => method.answer({ name: 'edge', number: 0 }, request, options),
  };
  const token = { id, name: 'edge', secret: '', addresses: [] };
  const upstream = Object.assign(new Upstream({ token, clock, log }), { peers });
  let skippedMs = 0;
  const wallMs = () => clock.wallMs() - skippedMs;
  const own = { ...steadyClock(clock), wallMs, monotonicMs: () => clock.monotonicMs() + skippedMs };
  const kv = new MemoryKv({ random, limits: viewLimits });
  const view = await View.open({ kv, edgeId: id, upstream, clock: own, runner: new JobRunner({ clock: own, log }) });
  view.start({ report, onChanges: () => undefined, onRemoved: async () => undefined });
  await expect.poll(() => view.ageMsOf('b')).toBeDefined();
  expect.soft(await settlesWithin(view.catchUp({ bucket: 'b' }), 5_000, { clock })).toBe(true);
  await view.stop();
  skippedMs = 3_600_000;
  expect(view.ageMsOf('b')).toBeGreaterThanOrEqual(skippedMs);
});

test('a view ends equal if the bucket changes during scans, and if the change log is trimmed', async () => {
  const [source, kv] = [new MemoryKv({ random }), new MemoryKv({ random, limits: viewLimits })];
  const numbers = Array.from({ length: 11_000 }, (_, at) => at);
  await commitEach(
    source,
    numbers.map((number) => ({ put: [put(number)] })),
  );
  let calls = 0;
  const method = answering(syncEdge, async ({ after, scanBucket, scanAfter }) => {
    const page = scanBucket && (await readVersionPage({ kv: source, clock }, scanBucket, scanAfter, {}));
    // These changes hit keys that the scan has passed, keys in this page, and keys that it has yet to reach.
    const [first, second] = [(++calls * 700) % 11_000, (calls * 4_100 + 1) % 11_000];
    if (page !== undefined) await source.commit({ put: [put(first, `${calls}`)], delete: [put(second).key] });
    // The bucket also keeps growing at its end, so no page is ever empty.
    if (page !== undefined) await source.commit({ put: [put(99_000 + calls)] });
    expect(calls).toBeLessThan(100);
    const changes = await readChanges(
      { kv: source, clock, digestKey: new Uint8Array(1), buckets: new Set([id]) },
      after,
      {},
    );
    const buckets = [{ record, behindMs: 0, readsLatest: false }];
    return {
      ...changes,
      ...(!changes.hasMore && page),
      isRemoved: false,
      accountId: '',
      addresses: [],
      buckets,
    };
  });
  const peers: Pick<Peers, 'call'> = {
    call: (_, __, request) => method.answer({ name: 'edge', number: 0 }, request, {}),
  };
  const token = { id, name: 'edge', secret: '', addresses: [] };
  const upstream = Object.assign(new Upstream({ token, clock, log }), { peers });
  const follow = async () => {
    const view = await View.open({ kv, edgeId: id, upstream, clock, runner: new JobRunner({ clock, log }) });
    view.start({ report, onChanges: () => undefined, onRemoved: async () => undefined });
    await view.catchUp();
    await view.stop();
    expect((await contentOf(kv)) === (await contentOf(source))).toBe(true);
    expect(view.ageMsOf('b')).toBeDefined();
  };
  await follow();
  // One page now replaces more keys than a commit deletes.
  await commitEach(
    source,
    numbers.slice(5, -5).map((number) => ({ delete: [put(number).key] })),
  );
  await source.trim((await source.status()).revision);
  await follow();
});
