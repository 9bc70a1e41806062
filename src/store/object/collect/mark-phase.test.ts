import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { listBlocks, noHeaders } from '../../../../test/support/replicated-blocks.ts';
import { utf8 } from '../../../base/bytes.ts';
import { nameBlock } from '../../../contracts/storage/block-name.ts';
import { allVersions } from '../../catalog/records/version.ts';
import { LiveSet } from './live-set.ts';
import { Marking } from './mark-phase.ts';

const blocks = Array.from({ length: 40_000 }, (_, at) => ({ name: nameBlock([utf8(`${at}`)]), classId: 3 }));
const marked = blocks.slice(0, 20_000);
const unmarked = blocks.slice(20_000);

function mark(pass: number, expected = marked.length): LiveSet {
  const liveSet = new LiveSet({ blocks: expected, pass });
  for (const block of marked) liveSet.add(block);
  return liveSet;
}

test('finds every marked block and few others', () => {
  const liveSet = mark(1);
  expect(marked.every((block) => liveSet.has(block))).toBe(true);
  expect(unmarked.filter((block) => liveSet.has(block)).length).toBeLessThan(unmarked.length / 10_000);
  const inOtherClass = marked.map((block) => ({ ...block, classId: 2 }));
  expect(inOtherClass.filter((block) => liveSet.has(block)).length).toBeLessThan(marked.length / 100);
});

test('a false positive does not repeat in the next passes', () => {
  const passes = [1, 2, 3].map((pass) => mark(pass, marked.length / 4));
  expect(unmarked.some((block) => passes[0]?.has(block))).toBe(true);
  expect(unmarked.filter((block) => passes.every((liveSet) => liveSet.has(block)))).toEqual([]);
});

test('a long scan ends early if the catalog may have lost commits', async () => {
  const { store, context } = await startMemoryStorage({ volumes: 3 });
  await store.createBucket('models');
  await store.put('models', 'object', { body: bodyOf(new Uint8Array(100)), headers: noHeaders });
  let nowMs = 0;
  const clock = { ...context.clock, monotonicMs: () => nowMs };
  const confirmCatalog = () => Promise.reject(new Error('in doubt'));
  const marking = new Marking({ ...context, clock, confirmCatalog }, new LiveSet({ blocks: 100, pass: 1 }));
  nowMs += 60_000;
  await expect(marking.run()).rejects.toThrow('in doubt');
});

test('marks a block whose only reference moves during the scan, to a record that was already passed', async () => {
  const storage = await startMemoryStorage({ volumes: 3 });
  const { store, kv, context } = storage;
  await store.createBucket('models');
  await store.put('models', 'object', { body: bodyOf(new Uint8Array(20_000).fill(1)), headers: noHeaders });
  const id = await store.createUpload('models', 'copy', { headers: noHeaders });
  const range = kv.range.bind(kv);
  kv.range = async (query, options) => {
    if (Buffer.compare(query.from, allVersions.from) === 0) {
      kv.range = range; // the parts have been read, the versions have not
      await store.copyPart({ bucket: 'models', key: 'object' }, { bucket: 'models', key: 'copy', id, number: 1 });
      await store.delete('models', 'object');
    }
    return range(query, options);
  };
  const liveSet = new LiveSet({ blocks: 100, pass: 1 });
  await new Marking(context, liveSet).run();
  const blocks = await listBlocks(storage);
  expect(blocks.length).toBeGreaterThan(0);
  expect(blocks.filter((block) => !liveSet.has(block))).toEqual([]);
});
