import { expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { systemRandom as random } from '../../../base/random.ts';
import { KiB } from '../../../base/units.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';
import { type ChangeSource, readChanges, revisionsPerRead } from './read-changes.ts';
import { shareRecentChanges } from './recent-changes.ts';

/** The catalog counts its reads, can delay their answers, and keeps its incarnation when it is replaced. */
function start() {
  const state = { kv: new MemoryKv({ random }), nowMs: 0, reads: 0, afterRead: async (): Promise<void> => undefined };
  const catalog: ChangeSource = {
    status: async () => ({ ...(await state.kv.status()), incarnation: 'same' }),
    changes: async (after, limit) => {
      state.reads += 1;
      const changes = await state.kv.changes(after, limit);
      await state.afterRead();
      return changes;
    },
  };
  const read = shareRecentChanges(catalog, { monotonicMs: () => state.nowMs });
  const write = (key: string, bytes = 1) =>
    state.kv.commit({ put: [{ key: utf8(key), value: new Uint8Array(bytes) }] });
  const keysAfter = async (revision: number, signal?: AbortSignal) => {
    const changes = await (await read({ signal })).changes(revision, 1_000);
    return changes.flatMap(({ puts }) => puts.map(({ key }) => Buffer.from(key).toString()));
  };
  return { state, catalog, read, write, keysAfter };
}

test('a sync that arrives during a read sees the write that came before it', async () => {
  const { state, write, keysAfter } = start();
  await write('old');
  const [hasRead, answer] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  state.afterRead = () => {
    hasRead.resolve();
    return answer.promise;
  };
  const early = keysAfter(0);
  await hasRead.promise;
  await write('forwarded');
  const late = keysAfter(0);
  answer.resolve();
  expect(await Promise.all([early, late])).toEqual([['old'], ['old', 'forwarded']]);
});

test('200 members cost one read, even if the first of them leaves', async () => {
  const { state, write, keysAfter } = start();
  await write('a');
  const leaving = new AbortController();
  const first = keysAfter(0, leaving.signal);
  const others = Promise.all(Array.from({ length: 199 }, () => keysAfter(0)));
  leaving.abort();
  await expect(first).rejects.toThrow();
  expect((await others).join('')).toBe('a'.repeat(199));
  expect(state.reads).toBe(1);
});

test.for([
  { limit: 'age', stepMs: 1_000, bytes: 1 },
  { limit: 'size', stepMs: 0, bytes: 500 * KiB },
])('changes beyond the limit of $limit come from the catalog, without a gap', async ({ stepMs, bytes }) => {
  const { state, read, write, keysAfter } = start();
  const keys = Array.from({ length: 40 }, (_, at) => `${at}`);
  for (const key of keys) {
    state.nowMs += stepMs;
    await write(key, bytes);
    await read({});
  }
  // A page of the catalog's log is limited in bytes. Each key has a revision of its own.
  const allAfter = async (revision: number): Promise<string[]> => {
    const page = await keysAfter(revision);
    return page.length === 0 ? [] : [...page, ...(await allAfter(revision + page.length))];
  };
  for (const at of keys.keys()) expect(await allAfter(at)).toEqual(keys.slice(at));
  const log = await read({});
  state.reads = 0;
  await log.changes(35, 1);
  expect(state.reads).toBe(0);
  await log.changes(0, 1);
  expect(state.reads).toBe(1);
});

test('changes that the catalog has lost are forgotten', async () => {
  const { state, write, keysAfter } = start();
  await write('lost');
  expect(await keysAfter(0)).toEqual(['lost']);
  state.kv = new MemoryKv({ random });
  for (const key of ['a', 'b']) await write(key);
  expect(await keysAfter(0)).toEqual(['a', 'b']);
});

test('a member that is far behind a slow catalog gets part of the changes before its call times out', async () => {
  const { state, catalog, write } = start();
  const clock = { monotonicMs: () => state.nowMs };
  const log = { kv: catalog, clock, digestKey: utf8('key'), buckets: new Set([]) };
  const { position } = await readChanges(log, undefined, {});
  for (let count = 0; count < 12 * revisionsPerRead; count++) await write('other bucket');
  state.afterRead = async () => {
    state.nowMs += 3_000;
  };
  const answer = await readChanges(log, position, {});
  expect(state.nowMs).toBeLessThan(30_000);
  expect(answer).toMatchObject({ needsScan: false, hasMore: true });
  expect(answer.position?.revision).toBeGreaterThan(0);
});
