import { expect, test } from 'vitest';
import { equalBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { silentLog } from '../../base/observe/log.ts';
import { seededRandom } from '../../base/random.ts';
import { newId, type ProcessId } from '../../contracts/storage/ids.ts';
import { bucketKey } from '../catalog/records/bucket.ts';
import { absent } from '../catalog/stored.ts';
import { type Commit, type Kv, withCommit } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { joinCluster } from './join.ts';

const key = bucketKey('new');
const value = Uint8Array.of(1);

/** Counts the attempts to create a bucket, if another commit overtakes the first one. */
async function attemptsAfter(overtaking: Commit): Promise<number> {
  const random = seededRandom(1);
  const kv = new MemoryKv({ random });
  let attempts = 0;
  const commit: Kv['commit'] = async (change, options) => {
    if (change.put?.some((put) => equalBytes(put.key, key)) && ++attempts === 1) await node.kv.commit(overtaking);
    return kv.commit(change, options);
  };
  const identity = { process: newId<ProcessId>(random), name: 'a', endpoint: 'here', report: {} };
  const surroundings = { clock: systemClock, random, log: silentLog, leaseMs: 600_000 };
  const node = await joinCluster({ ...identity, ...surroundings, database: withCommit(kv, commit, kv.limits) });
  const result = await node.kv.commit({ expect: [absent(key)], put: [{ key, value }] });
  await node.leave();
  expect(result.committed).toBe(true);
  return attempts;
}

test('changes of other settings do not hold up the creation of a bucket', async () => {
  expect(await attemptsAfter({ put: [{ key: bucketKey('other'), value }] })).toBe(1);
});

test('the creation of a bucket waits again if one of its name was deleted meanwhile', async () => {
  expect(await attemptsAfter({ delete: [key] })).toBe(2);
});
