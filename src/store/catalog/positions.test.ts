import { expect, test } from 'vitest';
import { utf8 } from '../../base/bytes.ts';
import { seededRandom } from '../../base/random.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { openCursor, removeCursor, trimChanges } from './positions.ts';

test('the change log is trimmed to what readers still need, and to a minimum length', async () => {
  const kv = new MemoryKv({ random: seededRandom(1) });
  const write = async (times: number) => {
    for (let time = 0; time < times; time++) await kv.commit({ put: [{ key: utf8('Z'), value: utf8(`${time}`) }] });
  };
  await write(20);
  const first = await openCursor(kv, 'first');
  await write(20);
  const second = await openCursor(kv, 'second');
  await write(20);
  await trimChanges(kv, 5);
  expect(await kv.changes(first, 100)).toHaveLength(41);
  await removeCursor(kv, 'first');
  await trimChanges(kv, 5);
  await expect(kv.changes(first, 100)).rejects.toMatchObject({ code: 'kv.compacted' });
  expect(await kv.changes(second, 100)).toHaveLength(21);
  await removeCursor(kv, 'second');
  await trimChanges(kv, 5);
  const { revision, trimmedTo } = await kv.status();
  expect(trimmedTo).toBe(revision - 5);
});
