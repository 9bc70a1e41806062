import { expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { acceptClaims, readWithheld, withhold } from './volume-claims.ts';

test('a node that judged a claim just before the operator accepted it does not withhold the volume again', async () => {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const volume = '0123456789abcdef' as VolumeId;
  const claim = { writer: 'fedcba9876543210', count: 7, atMs: 1 };
  await withhold(kv, volume, claim, {});
  await acceptClaims(kv, {});
  await withhold(kv, volume, claim, {});
  expect(await readWithheld(kv)).toEqual([]);
  expect(await withhold(kv, volume, { ...claim, count: 8 }, {})).toBe(true);
});
