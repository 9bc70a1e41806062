import { expect, test } from 'vitest';
import { hex } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import { type BlockName, partitionOf } from '../../contracts/storage/block-name.ts';
import { type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { enqueueRepairs, scanRepairsIn } from './repair-queue.ts';

const random = seededRandom(1);
const kv = new MemoryKv({ random });
const names = Array.from({ length: 6_000 }, () => `${hex(random.bytes(32))}01` as BlockName).sort();
const entries = names.map((name) => ({ name, classId: 3, volumes: [] }));
await enqueueRepairs(kv, entries, 0);

test.each([
  { wanted: 'all', isWanted: () => true, maxEntries: 6_000, maxCalls: 14 },
  { wanted: 'no', isWanted: () => false, maxEntries: 32, maxCalls: 1 },
  { wanted: 'the first and last', isWanted: (at: number) => at % 1023 === 0, maxEntries: 100, maxCalls: 4 },
  { wanted: 'runs of', isWanted: (at: number) => at % 200 >= 180, maxEntries: 700, maxCalls: 11 },
  { wanted: 'every other of the', isWanted: (at: number) => at % 2 === 1, maxEntries: 6_000, maxCalls: 380 },
])('a scan of $wanted partitions yields each of their entries once, and reads little else', async (each) => {
  let calls = 0;
  const range: Kv['range'] = (query) => {
    calls += 1;
    return kv.range(query);
  };
  const counted = { ...withCommit(kv, (commit) => kv.commit(commit)), range };
  const found = await Array.fromAsync(scanRepairsIn(counted, each.isWanted), ({ record }) => record.name);
  const isWanted = (name: BlockName) => each.isWanted(partitionOf(name));
  expect(found.filter(isWanted)).toEqual(names.filter(isWanted));
  expect(found.length).toBeLessThanOrEqual(each.maxEntries);
  expect(calls).toBeLessThanOrEqual(each.maxCalls);
});
