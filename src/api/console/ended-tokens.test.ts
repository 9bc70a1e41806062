import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { seededRandom } from '../../base/random.ts';
import { type Kv, withCommit } from '../../store/kv/kv.ts';
import { MemoryKv } from '../../store/kv/memory/memory-kv.ts';
import { allEndedTokens, EndedTokens } from './ended-tokens.ts';

const newKv = () => new MemoryKv({ random: seededRandom(1) });
const start = (kv: Kv, nowMs = 0) =>
  new EndedTokens({ kv, clock: { ...systemClock, wallMs: () => nowMs }, onFailure: () => undefined });
const token = (number: number, scope = 'ann') => ({ scope, id: `id ${number}`, expiresAtMs: 1_000 + number });

test('of two nodes that end a token at once, one succeeds', async () => {
  const kv = newKv();
  const results = await Promise.all([start(kv), start(kv)].map((node) => node.end(token(1), {})));
  expect(results.filter(Boolean)).toHaveLength(1);
});

test('ending many tokens brings none back and ends none of another scope, and expired ones are deleted', async () => {
  const kv = newKv();
  for (let number = 1; number <= 150; number++) await start(kv).end(token(number), {});
  const asked = [token(1), token(150), token(151), token(1, 'bob')];
  expect(await Promise.all(asked.map((each) => start(kv).has(each, {})))).toEqual([true, true, false, false]);
  await start(kv, 2_000).end(token(5_000, 'bob'), {});
  expect((await kv.range({ ...allEndedTokens, limit: 10 })).entries).toHaveLength(1);
});

test('while the catalog fails, a process says only what it can read', async () => {
  const kv = newKv();
  await start(kv).end(token(1), {});
  const fail = () => Promise.reject(new CopysetError('kv.unreachable', 'the database is down'));
  const readOnly = start(withCommit(kv, fail));
  const results = [];
  for (const number of [1, 2]) results.push(await readOnly.end(token(number), {}));
  expect(results).toEqual([false, undefined]);
  const down = start({ ...withCommit(kv, fail), get: fail });
  expect(await down.hasIfKnown(token(3), {})).toBeUndefined();
  await expect(down.has(token(3), {})).rejects.toThrow('down');
});
