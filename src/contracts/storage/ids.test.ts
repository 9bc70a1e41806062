import { expect, test } from 'vitest';
import { seededRandom, systemRandom } from '../../base/random.ts';
import { newId, parseId, type VolumeId } from './ids.ts';

test('an id is 16 hex digits from the given random source', () => {
  expect(newId<VolumeId>(seededRandom(1))).toBe(newId<VolumeId>(seededRandom(1)));
  expect(newId<VolumeId>(systemRandom)).toMatch(/^[0-9a-f]{16}$/);
});

test('invalid ids are rejected', () => {
  const id = newId<VolumeId>(systemRandom);
  expect(parseId<VolumeId>(id)).toBe(id);
  for (const wrong of ['', id.slice(1), `${id}0`, 'ABCDEF0123456789', `${id}\n`])
    expect(parseId(wrong)).toBeUndefined();
});
