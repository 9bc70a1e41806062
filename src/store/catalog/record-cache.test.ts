import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import type { Commit, Entry } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { RecordCache } from './record-cache.ts';
import { bucketKey } from './records/bucket.ts';

const key = bucketKey('models');
const to = (value: string): Commit => ({ put: [{ key, value: utf8(value) }] });

function start() {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const cache = new RecordCache();
  let reads = 0;
  const read = async () => {
    reads += 1;
    return kv.get(key);
  };
  const value = async () => Buffer.from((await cache.get(key, read))?.value ?? []).toString();
  const write = (text: string) => cache.commit(to(text), () => kv.commit(to(text)));
  return { kv, cache, value, write, reads: () => reads };
}

test('a record is read once, and again after each commit that changes it', async () => {
  const { value, write, reads } = start();
  for (const text of ['1', '2']) {
    await write(text);
    expect([await value(), await value()]).toEqual([text, text]);
  }
  expect(reads()).toBe(2);
});

test('a read that overlaps a commit is not cached', async () => {
  const { kv, cache, value, write } = start();
  await write('1');
  const old = (await kv.get(key)) as Entry;
  const { promise, resolve } = Promise.withResolvers<Entry>();
  const slow = cache.get(key, () => promise);
  await write('2');
  resolve(old);
  await slow;
  expect(await value()).toBe('2');
});

test('a record that has changed elsewhere is read again after a commit failed on it, or after `clear`', async () => {
  const { kv, cache, value, write } = start();
  await write('1');
  await value();
  await kv.commit(to('2'));
  const outdated: Commit = { expect: [{ kind: 'value', key, value: utf8('1') }] };
  await cache.commit(outdated, () => kv.commit(outdated));
  expect(await value()).toBe('2');
  await kv.commit(to('3'));
  cache.clear();
  expect(await value()).toBe('3');
});
