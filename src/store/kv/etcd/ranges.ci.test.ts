import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { EtcdMeter } from '../../../../test/support/etcd-meter.ts';
import { sized } from '../../../../test/support/size.ts';
import { type RunningEtcd, startEtcd, whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { fromUtf8, utf8 } from '../../../base/bytes.ts';
import { type Random, seededRandom } from '../../../base/random.ts';
import { type Change, type Commit, type Kv, maxPageBytes, type Revision } from '../kv.ts';
import { openEtcdKv } from './etcd-kv.ts';

const missing = whyNoEtcd();
if (missing !== undefined) test.skip(`etcd: skipped: ${missing}`);

const keyAt = (at: number) => `key/${String(at).padStart(6, '0')}`;
const keysIn = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => utf8(keyAt(from + at)));
const everything = { from: utf8('') };

async function fill(kv: Kv, count: number): Promise<void> {
  for (let at = 0; at < count; at += 100)
    await kv.commit({ put: keysIn(at, at + 100).map((key) => ({ key, value: key })) });
}

/** Changes a store at random, and remembers its content after each revision. */
class Model {
  static readonly keys = 80;
  readonly history = [{ revision: 0, content: new Map<string, string>() }];

  async change(kv: Kv, random: Random): Promise<Revision> {
    const start = random.integer(Model.keys);
    const keys = keysIn(start, start + 1 + random.integer(30));
    const deletedShare = random.integer(3) / 2;
    const deletes = keys.filter(() => random.float() < deletedShare);
    const value = String(this.history.length);
    const put = keys.filter((key) => !deletes.includes(key)).map((key) => ({ key, value: utf8(value) }));
    const result = await kv.commit({ put, delete: deletes });
    if (!result.committed) expect.fail('a commit without expectations failed');
    const content = new Map(this.history.at(-1)?.content);
    for (const key of deletes) content.delete(fromUtf8(key) as string);
    for (const { key } of put) content.set(fromUtf8(key) as string, value);
    this.history.push({ revision: result.revision, content });
    return result.revision;
  }

  at(revision: Revision, from: string, to: string): string[] {
    const content = this.history.findLast((state) => state.revision <= revision)?.content ?? [];
    return [...content].flatMap(([key, value]) => (key >= from && key < to ? `${key}=${value}` : [])).sort();
  }
}

describe.skipIf(missing !== undefined)('ranges in etcd', () => {
  let etcd: RunningEtcd;
  let stores = 0;
  beforeAll(async () => {
    etcd = await startEtcd('--unsafe-no-fsync');
  });
  afterAll(() => etcd.stop());

  /** Only the reader's calls pass the meter. */
  async function newStore(keysPerWindow: number, random = seededRandom(1)) {
    const stack = new AsyncDisposableStack();
    onTestFinished(() => stack.disposeAsync());
    const meter = stack.use(await EtcdMeter.start(etcd.endpoint));
    const options = { prefix: utf8(`store ${++stores}/`), keysPerWindow, random, callTimeoutMs: 60_000 };
    const open = async ({ endpoint }: { endpoint: string }) =>
      stack.adopt(await openEtcdKv({ ...options, endpoints: [endpoint] }), (kv) => kv.close());
    return { meter, writer: await open(etcd), reader: await open(meter) };
  }

  test.each([2, 7])('with windows of %i keys, a page is one snapshot despite writes and compactions', async (size) => {
    const { meter, writer, reader } = await newStore(size);
    const [model, random] = [new Model(), seededRandom(size)];
    for (let at = 0; at < 20; at++) await model.change(writer, random);
    let compactionsLeft = 0;
    let disturbing = Promise.resolve(undefined);
    const disturb = async () => {
      if (random.float() < 0.6) return undefined;
      const revision = await model.change(writer, random);
      if (random.float() < 0.2 && compactionsLeft-- > 0) await writer.trim(revision);
      return undefined;
    };
    const disturbInTurn = () => {
      disturbing = disturbing.then(disturb);
      return disturbing;
    };
    for (let round = 0; round < sized({ sample: 80, full: 3_000 }); round++) {
      // The reader knows the boundaries that it writes itself, but learns late about the writer's.
      await model.change(reader, random);
      meter.beforeTransaction = disturbInTurn;
      compactionsLeft = 2;
      const start = random.integer(Model.keys);
      const [from, to] = [keyAt(start), keyAt(start + random.integer(Model.keys))];
      const limit = 1 + random.integer(random.float() < 0.8 ? 10 : 100);
      const acknowledged = model.history.at(-1)?.revision ?? 0;
      const { entries, more, revision } = await reader.range({ from: utf8(from), to: utf8(to), limit });
      meter.beforeTransaction = undefined;
      await disturbing;
      const wanted = model.at(revision, from, to);
      expect(revision).toBeGreaterThanOrEqual(acknowledged);
      expect(entries.map(({ key, value }) => `${fromUtf8(key)}=${fromUtf8(value)}`)).toEqual(wanted.slice(0, limit));
      expect(more).toBe(wanted.length > limit);
    }
  });

  test('a client visits few keys from its start on, also after another one has emptied the front', async () => {
    const { meter, writer, reader } = await newStore(32);
    await fill(writer, 6_000);
    for (const at of [0, 1_000, 3_000, 500]) {
      const work = await meter.measure(() => reader.range({ from: utf8(keyAt(at)), limit: 10 }));
      expect(work.visitedKeys).toBeLessThan(400);
    }
    for (let at = 0; at < 3_000; at += 50) await writer.commit({ delete: keysIn(at, at + 50) });
    const work = await meter.measure(async () => {
      const front = await reader.range({ ...everything, limit: 1 });
      expect(front).toMatchObject({ entries: [{ key: utf8(keyAt(3_000)) }], more: true });
    });
    expect(work.visitedKeys).toBeLessThan(400);
    expect(work.transactions).toBeLessThan(8);
  });

  test('the boundaries depend on the secret of the store', async () => {
    const visited = new Set<number>();
    for (const seed of [1, 2, 3]) {
      const { meter, writer, reader } = await newStore(4, seededRandom(seed));
      await fill(writer, 100);
      visited.add((await meter.measure(() => reader.range({ from: utf8(keyAt(20)), limit: 1 }))).visitedKeys);
    }
    expect(visited.size).toBeGreaterThan(1);
  });

  test('no boundary outlasts its entry, even if another client deletes many at once', async () => {
    const { meter, writer, reader } = await newStore(2);
    const keys = keysIn(0, 60);
    await Promise.all(keys.map((key) => writer.commit({ put: [{ key, value: key }] })));
    await reader.commit({ delete: keys });
    const { visitedKeys } = await meter.measure(() => reader.range({ ...everything, limit: 1 }));
    expect(visitedKeys, 'only the secret is left').toBe(1);
  });

  test('a long list is read in pages, and an urgent read passes its outdated part in few calls', async () => {
    const { meter, writer, reader } = await newStore(1);
    const batches = Array.from({ length: 42 }, (_, at) => keysIn(50 * at, 50 * at + 50));
    for (const keys of batches) await writer.commit({ put: keys.map((key) => ({ key, value: key })) });
    const readLate = () => reader.range({ from: utf8(keyAt(2_010)), limit: 1 });
    expect((await meter.measure(readLate)).transactions).toBe(3);
    expect((await meter.measure(readLate)).visitedKeys).toBe(2);
    for (const keys of batches.slice(0, 10)) await writer.commit({ delete: keys });
    const { transactions } = await meter.measure(async () => {
      const front = await reader.range({ ...everything, limit: 1, isUrgent: true });
      expect(front).toMatchObject({ entries: [{ key: utf8(keyAt(500)) }], more: true });
    });
    expect(transactions).toBeLessThan(20);
  });

  test('an urgent read does not wait for the list, and no read fails with it', async () => {
    const { meter, writer, reader } = await newStore(32);
    await fill(writer, 100);
    const [asked, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<'refuse'>()];
    meter.beforeTransaction = () => {
      meter.beforeTransaction = undefined;
      asked.resolve();
      return answer.promise;
    };
    const ordinary = reader.range({ ...everything, limit: 1 });
    await asked.promise;
    expect((await reader.range({ ...everything, limit: 1, isUrgent: true })).entries).toHaveLength(1);
    answer.resolve('refuse');
    expect((await ordinary).entries).toHaveLength(1);
  });

  test('a client notices that another one has filled a window', async () => {
    const { meter, writer, reader } = await newStore(32);
    const visited = async () => (await meter.measure(() => reader.range({ ...everything, limit: 1 }))).visitedKeys;
    await visited();
    await fill(writer, 1_000);
    await expect.poll(visited, { timeout: 20_000, interval: 200 }).toBeLessThan(400);
  });

  test('ranges of one key share one call, even if they are boundaries', async () => {
    const { meter, writer, reader } = await newStore(16);
    await fill(writer, 100);
    await reader.range({ ...everything, limit: 1 });
    const around = (at: number) => reader.range({ from: utf8(`${keyAt(at)}!`), to: utf8(keyAt(at + 2)), limit: 1 });
    const work = await meter.measure(() => Promise.all(Array.from({ length: 98 }, (_, at) => around(at))));
    expect(work.transactions).toBe(1);
  });

  test('etcd sends little more than a page of large records', async () => {
    const { meter, writer, reader } = await newStore(1_024);
    const value = new Uint8Array(40_000);
    for (let at = 0; at < 200; at += 25)
      await writer.commit({ put: keysIn(at, at + 25).map((key) => ({ key, value })) });
    const { bytes } = await meter.measure(async () => {
      expect((await reader.range({ ...everything, limit: 1_000 })).more).toBe(true);
    });
    expect(bytes / maxPageBytes).toBeCloseTo(1, 1);
  });

  test('a reader that is far behind gets the same changes without a watch, and the log has a known size', async () => {
    const { meter, writer, reader } = await newStore(16);
    const { writer: stranger } = await newStore(16);
    const random = seededRandom(1);
    const anyCommit = (): Commit => {
      const start = random.integer(40);
      const keys = keysIn(start, start + 4);
      const put = keys.splice(random.integer(5)).map((key) => ({ key, value: utf8(`${random.float()}`) }));
      return { expect: [{ kind: 'absent', key: utf8(keyAt(random.integer(80))) }], put, delete: keys };
    };
    for (let round = 0; round < 40; round++) {
      await Promise.all(Array.from({ length: 6 }, () => writer.commit(anyCommit())));
      await stranger.commit(anyCommit());
    }
    let watched: readonly Change[] = [];
    const near = await meter.measure(async () => {
      watched = await reader.changes(0, 1_000);
    });
    const { revision } = await writer.status();
    for (const key of keysIn(0, 300)) await writer.commit({ put: [{ key, value: new Uint8Array(20_000) }] });
    const changes: Change[] = [];
    const far = await meter.measure(async () => {
      for (let limit = 1; changes.length < watched.length; limit *= 8)
        changes.push(...(await reader.changes(changes.at(-1)?.revision ?? 0, limit)));
    });
    expect(changes.filter((change) => change.revision <= revision)).toEqual(watched);
    expect([near.watches, far.watches]).toEqual([1, 0]);
    await writer.trim(revision);
    expect(((await reader.status()).logBytes ?? 0) / (300 * 20_000)).toBeCloseTo(1, 1);
  });

  test('a verification is linear, and outlasts failed pages and compactions', async () => {
    const { meter, writer, reader } = await newStore(32);
    const count = 8_000;
    await fill(writer, count);
    let refusals = 3;
    const onProgress = (records: number) => {
      meter.beforeTransaction = async () => {
        if (records > 0 && refusals-- > 0) return 'refuse';
        meter.beforeTransaction = undefined;
        await fill(writer, 100);
        await writer.trim((await writer.status()).revision);
        return undefined;
      };
    };
    const { visitedKeys } = await meter.measure(async () => {
      expect(await reader.verify({ onProgress })).toMatchObject({ records: count, problems: [] });
    });
    expect(visitedKeys).toBeLessThan(2 * count);
  });
});
