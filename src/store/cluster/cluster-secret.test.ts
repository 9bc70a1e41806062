import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { newId } from '../../base/ids.ts';
import { seededRandom } from '../../base/random.ts';
import { openDataKey } from '../access/data-key.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { openClusterKeys } from './cluster-secret.ts';

test('the name of a variable is no secret for a new site of nodes, but a site that has it still starts', async () => {
  const random = seededRandom(1);
  const [kv, rootSecret] = [new MemoryKv({ random }), ['$', '{ROOT_SECRET}'].join('')];
  const open = () =>
    openClusterKeys({ kv, clock: systemClock, random, process: newId(random), durationMs: 1000, rootSecret }, {});
  await expect(open()).rejects.toThrow('name of a variable');
  const dataKey = await openDataKey({ kv, random }, rootSecret);
  expect((await open()).dataKey).toEqual(dataKey);
});
